/**
 * Hosts many litecd members in one process, for tests that need a server but not a separate process. Starting a member here costs a tenth
 * as much. resident-litecd.ts starts and controls this program. The members run their storage work inline, without threads.
 */
import { EventEmitter } from "node:events";
import { main } from "../../dist/src/server/main.js";
import { startServerWith } from "../../dist/src/server/server.js";

/** The emitter of simulated signals for each member, by member number. */
const members = new Map();

process.on("message", ({ number, run, signal }) => {
  if (run === undefined) members.get(number)?.emit(signal);
  else void host(number, run);
});
process.on("disconnect", () => process.exit());

async function host(number, { argv, env }) {
  const signals = new EventEmitter();
  members.set(number, signals);
  const servers = [];
  const ended = async (exitCode) => {
    if (!members.delete(number)) return;
    // Release the member's resources, as a real process exit would.
    for (const server of servers) await server.close();
    process.send({ number, exitCode });
  };
  const fakeProcess = {
    argv: [process.execPath, "litecd", ...argv],
    env,
    stdout: { write: () => undefined },
    stderr: { write: (text) => process.send({ number, text }) },
    exit: (exitCode) => void ended(exitCode),
    on: (event, listener) => signals.on(event, listener),
  };
  const startServer = async (options) => {
    const server = await startServerWith(options, "inline");
    servers.push(server);
    return server;
  };
  await main(fakeProcess, async () => ({ startServer }));
  await ended(fakeProcess.exitCode ?? 0);
}
