/**
 * On exit, Node restores the settings of the terminal that it started on, and aborts with a native stack trace if that terminal has been
 * closed. Node skips a descriptor that refers to another file by then, so this module points such descriptors at /dev/null.
 */
const { closeSync, existsSync, fstatSync, openSync } = require("node:fs");

function detachClosedTerminals() {
  for (const fd of [0, 1, 2]) {
    if (!fstatSync(fd).isCharacterDevice() || require("node:tty").isatty(fd) || !existsSync("/dev/null")) continue;
    closeSync(fd);
    openSync("/dev/null", "r+"); // takes the lowest free descriptor
  }
}

if (process.platform !== "win32") process.on("exit", detachClosedTerminals);
