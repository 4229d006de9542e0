/** Starts litecd, which is an ES module. This is a separate file because very old Node versions cannot parse `import()`. */
if (process.platform !== "win32" && __dirname.includes("\\")) {
  const problem = "Node cannot load ES modules from a path with a backslash";
  process.stderr.write(
    `litecd cannot run from ${__dirname}: ${problem}. Install litecd in another directory, or use the standalone binary.\n`,
  );
  process.exit(1);
}
void import("../dist/server/main.js").then(({ main }) => main(process));
