#!/usr/bin/env node
/** `npm start`: prints a usage hint, then runs this clone's server with the given flags. */
import { fileURLToPath } from "node:url";

const flags = process.argv.slice(2);
const hasFlags = flags.length > 0;
const hint = `Starting litecd; Ctrl-C stops it. In this directory, litectl is bin/litectl.js.
Once the server is ready, try this in another terminal:

  node bin/litectl.js put greeting hello
  node bin/litectl.js get greeting
${hasFlags ? "\nIf your flags change the client URLs, as --dev does, set ETCDCTL_ENDPOINTS there first.\n" : ""}`;
if (!flags.some((flag) => /^--?(?:h|help|version)$/.test(flag))) console.log(hint);

// --dev starts its members with this path.
process.argv[1] = fileURLToPath(new URL("../bin/litecd.js", import.meta.url));
await import("../bin/litecd.js");
