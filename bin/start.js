/** Starts a program, which is an ES module. This is a separate file because very old Node versions cannot parse `import()`. */

/** A link with the name of one of etcd's programs selects that program, whichever script it points to. */
const linkedPrograms = new Map([
  ["etcd", "litecd"],
  ["etcdctl", "litectl"],
  ["etcdutl", "litectl"],
]);
const hasBackslash = process.platform !== "win32" && __dirname.includes("\\");

function startServer() {
  if (hasBackslash) {
    const problem = "Node cannot load ES modules from a path with a backslash";
    process.stderr.write(
      `litecd cannot run from ${__dirname}: ${problem}. Install litecd in another directory, or use the standalone binary.\n`,
    );
    process.exit(1);
  }
  void import("../dist/server/main.js").then(({ main }) => main(process));
}

function startCli() {
  if (hasBackslash) require("./backslash-path.js");
  void import("../dist/cli/main.js");
}

module.exports = function start(program) {
  const linked = linkedPrograms.get(require("node:path").basename(process.argv[1] || ""));
  if ((linked || program) === "litecd") startServer();
  else startCli();
};
