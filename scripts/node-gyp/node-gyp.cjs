#!/usr/bin/env node
/**
 * A wrapper around npm's node-gyp for installs in this checkout. To install litecd from git, npm clones it, installs the dependencies for
 * `prepare`, packs the package and deletes the clone. Compiling SQLite in that clone would waste a minute. The clone is detected by an
 * internal npm variable; if npm drops the variable, SQLite is merely compiled twice.
 */
const { spawnSync } = require("node:child_process");

const { _PACOTE_NO_PREPARE_: prepared = "", npm_config_node_gyp: nodeGyp } = process.env;
if (prepared !== "") {
  console.log("Skipping native compilation in npm's temporary clone");
} else if (nodeGyp === undefined) {
  console.error("This node-gyp wrapper only works in npm install scripts: run npm rebuild");
  process.exitCode = 1;
} else {
  const { status, error } = spawnSync(process.execPath, [nodeGyp, ...process.argv.slice(2)], { stdio: "inherit" });
  if (error !== undefined) throw error;
  process.exitCode = status ?? 1;
}
