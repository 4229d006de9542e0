/**
 * Ports for programs that must be told one. They lie below the range that the system hands to outgoing connections, or
 * another test's client could sit on a port between its choice and its use.
 */
import { randomInt } from "node:crypto";
import { createServer } from "node:net";

const lowest = 10_000;
/** Linux hands out 32768 and up. */
const highest = 32_767;
/** The golden replayer's own. */
const replayer = { from: 24_300, to: 24_999 };
/** Each vitest worker has a slice of the range, since a port looks free until the program that was given it has started. */
const slices = 8;

const worker = process.env["VITEST_POOL_ID"];
const size = Math.floor((highest - lowest + 1) / (worker === undefined ? 1 : slices));
const first = lowest + (Number(worker ?? 0) % slices) * size;
/** Random, so that separate runs on one machine seldom meet. */
let cursor = randomInt(size);

/** Free ports. This process hands a port out again only after it has gone through all of its others. */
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
