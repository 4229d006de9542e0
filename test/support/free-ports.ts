/**
 * Finds free ports for programs that need a fixed port. They are below the ephemeral range, so that another test's outgoing connection
 * cannot take one before the program binds it.
 */
import { randomInt } from "node:crypto";
import { createServer } from "node:net";

const lowest = 10_000;
/** Linux's ephemeral range starts at 32768. */
const highest = 32_767;
/** Reserved for the golden replayer. */
const replayer = { from: 24_300, to: 24_999 };
/** Each vitest worker has a slice of the range, since a port looks free until the program that was given it has started. */
const slices = 8;

const worker = process.env["VITEST_POOL_ID"];
const size = Math.floor((highest - lowest + 1) / (worker === undefined ? 1 : slices));
const first = lowest + (Number(worker ?? 0) % slices) * size;
/** Starts at a random position, so that concurrent runs on one machine rarely collide. */
let cursor = randomInt(size);

/** Returns free ports. This process reuses a port only after cycling through its whole slice. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  for (let attempt = 0; ports.length < count; attempt += 1) {
    if (attempt === size) throw new Error(`found ${ports.length} of ${count} free ports`);
    const port = first + (cursor++ % size);
    const reserved = port >= replayer.from && port <= replayer.to;
    if (!reserved && (await isFree(port))) ports.push(port);
  }
  return ports;
}

export async function freePort(): Promise<number> {
  const [port] = await freePorts(1);
  if (port === undefined) throw new Error("no free port");
  return port;
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
