/** Entry point of `litectl`. */

import { basename } from "node:path";
import { prepareStandardStreams } from "../base/files/standard-streams.js";
import { systemErrorMessage } from "../base/go/system-errors.js";
import { ExitCode } from "./failure.js";
import { buildText, versionText } from "./version.js";

prepareStandardStreams();
exitOnWriteError();
process.noDeprecation = true; // users cannot act on Node's deprecation warnings
// The name of a link is in `argv0` for the standalone binary, and in `argv[1]` on Node.
const isEtcdutl = [process.argv0, process.argv[1] ?? ""].some((path) => /^etcdutl/i.test(basename(path)));
// An unexpected error becomes an unhandled rejection, which prints the stack and exits.
void main(process.argv.slice(2), isEtcdutl ? ["utl"] : []);

async function main(argv: readonly string[], topic: readonly string[]): Promise<void> {
  // Fast path: scripts often check the version, so load nothing else.
  const only = argv.length === 1 && topic.length === 0 ? argv[0] : undefined;
  if (only === "version") return void process.stdout.write(versionText());
  if (only === "--version") return void process.stdout.write(buildText());
  // This timer keeps the process alive while a command waits only for an `unref`ed handle, such as a backoff timer. `process.exit` below
  // ends the process.
  setInterval(() => {}, 2 ** 31 - 1);
  const { loadProgram } = await import("./load-program.js");
  const { config, runCommandLine } = await loadProgram();
  process.exit(await runCommandLine(config, argv, topic));
}

/**
 * Exits when stdout or stderr cannot be written. On a broken pipe, the process exits silently, as a Go program does on SIGPIPE. On any
 * other failure, such as a full disk, it exits with code 1.
 */
function exitOnWriteError(): void {
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code === "EPIPE") process.exit(ExitCode.BrokenPipe);
    // Exit without waiting for this write to finish. Otherwise oclif's own listener for stdout errors would run next and throw.
    process.stderr.write(`Error: write /dev/stdout: ${systemErrorMessage(error)}\n`);
    process.exit(ExitCode.Error);
  });
  process.stderr.on("error", (error: NodeJS.ErrnoException) => {
    process.exit(error.code === "EPIPE" ? ExitCode.BrokenPipe : ExitCode.Error);
  });
}
