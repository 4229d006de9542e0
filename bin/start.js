/** Starts a program. A link with the name of one of etcd's programs selects that program, whichever script it points to. */
const linkedPrograms = new Map([
  ["etcd", "litecd"],
  ["etcdctl", "litectl"],
  ["etcdutl", "litectl"],
]);

module.exports = function start(program) {
  const linked = linkedPrograms.get(require("node:path").basename(process.argv[1] || ""));
  if ((linked || program) === "litecd") require("./start-litecd.js");
  else require("./start-litectl.js");
};
