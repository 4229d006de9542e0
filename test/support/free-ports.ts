/**
 * Reserves ports for programs that need a fixed port. They are below the ephemeral range, so that another test's outgoing connection cannot
 * take one before the program binds it.
 *
 * A TCP port looks free before its program starts and while that program is stopped, although clients may still be connecting to it. This
 * process therefore holds the UDP port of the same number until it exits. That lock also works between separate test runs on one machine.
 */
import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { createServer } from "node:net";

const lowest = 10_000;
/** Linux's ephemeral range starts at 32768. */
const highest = 32_767;
/** Reserved for the golden replayer. */
const replayer = { from: 24_300, to: 24_999 };

const size = highest - lowest + 1;
let cursor = randomInt(size);

/** Returns free ports that no other call, in this or another process, returns while this process runs. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  for (let attempt = 0; ports.length < count; attempt += 1) {
    if (attempt === size) throw new Error(`found ${ports.length} of ${count} free ports`);
    const port = lowest + (cursor++ % size);
    const isForReplayer = port >= replayer.from && port <= replayer.to;
    if (!isForReplayer && (await reservePort(port))) ports.push(port);
  }
  return ports;
}

export async function freePort(): Promise<number> {
  const [port] = await freePorts(1);
  if (port === undefined) throw new Error("no free port");
  return port;
}

/** Returns false if the port is reserved or in use. Takes the lock first, because the TCP probe would disturb the port's owner. */
export async function reservePort(port: number): Promise<boolean> {
  return (await lock(port)) && isFree(port);
}

function lock(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket("udp4").unref();
    socket.once("error", () => socket.close(() => resolve(false)));
    socket.bind(port, "127.0.0.1", () => resolve(true));
  });
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
