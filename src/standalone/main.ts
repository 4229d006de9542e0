/** Entry point of the standalone binary. Runs `litectl` or `litecd`, depending on the name it was invoked by. */
import { basename } from "node:path";

// Import dynamically, so that neither program slows down the other's startup.
if (/ctl|^etcdutl/i.test(basename(process.argv0))) {
  void import("../cli/main.js");
} else {
  const program = { command: process.execPath, args: [] };
  void import("../litecd/main.js").then(({ main }) => main(Object.assign(process, { program })));
}
