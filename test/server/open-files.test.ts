/** With more clients than the open file limit allows, a member reserves the descriptors that it needs and keeps working. */
import { EventEmitter } from "node:events";
import { connect, type Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { Code } from "../../proto/status.js";
import { FileReserve, type FileReserveOptions } from "../../src/runtime/file-descriptor-reserve.js";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import { litecd, Member, type Program } from "../support/member.js";

const filesMax = 200;
const crowdSize = 300;

/** The server with a low open file limit. */
const limited: Program = {
  name: "litecd",
  command: "sh",
  args: ["-c", `ulimit -n ${filesMax}; exec "$0" "$@"`, litecd.command, ...litecd.args],
};

/** The first bytes of every HTTP/2 client: the preface and an empty SETTINGS frame. */
const hello = Buffer.from("505249202a20485454502f322e300d0a0d0a534d0d0a0d0a000000040000000000", "hex");

describe.skipIf(process.platform !== "linux")("a member with more clients than its open file limit allows", () => {
  let member: Member;
  let client: RawClient;
  let crowd: Socket[] = [];

  beforeEach(async () => {
    member = await Member.create(limited);
    await member.start();
    client = rawClient(member.endpoint);
    await client.put({ key: Buffer.from("before") });
    crowd = await connectMany(member.endpoint);
  });

  afterEach(async () => {
    client.close();
    for (const socket of crowd) socket.destroy();
    await member.dispose();
  });

  it("serves existing clients, can still start a worker thread, and logs the refusals once", async () => {
    await client.put({ key: Buffer.from("k") });
    // The first snapshot starts a worker thread, which needs its own file descriptors.
    const { messages, end } = await client.snapshot().drain();
    expect([messages.at(-1)?.remainingBytes, end]).toMatchObject([0n, { code: Code.OK }]);
    expect(await textAt(member, "/health")).toContain('"health":"true"');
    expect(await textAt(member, "/metrics")).toMatch(/^litecd_excess_connections_total [1-9]\d{2}$/m);
    expect(member.log.match(/too many connections for the open file limit/g)).toHaveLength(1);
  });

  it("accepts new clients again once the others have disconnected", async () => {
    const late = rawClient(member.endpoint);
    try {
      await expect(late.put({ key: Buffer.from("k") })).rejects.toThrow(/UNAVAILABLE/);
      for (const socket of crowd) socket.destroy();
      await expect.poll(() => late.put({ key: Buffer.from("k") }).then(() => "served", String)).toBe("served");
    } finally {
      late.close();
    }
  });
});

async function textAt({ endpoint }: Member, path: string): Promise<string> {
  return (await fetch(`http://${endpoint}${path}`)).text();
}

/** Opens many connections and sends the preface on each. Resolves when each has received a response or been closed. */
async function connectMany(endpoint: string): Promise<Socket[]> {
  const [host = "", port] = endpoint.split(":");
  const sockets = Array.from({ length: crowdSize }, () => connect(Number(port), host));
  const settled = sockets.map((socket) => {
    socket.on("error", () => socket.destroy());
    socket.on("connect", () => socket.write(hello));
    return new Promise<unknown>((resolve) => socket.once("data", resolve).once("close", resolve));
  });
  await Promise.all(settled);
  return sockets;
}

function socketWithFd(fd: number): Socket {
  return Object.assign(new EventEmitter(), { _handle: { fd } }) as unknown as Socket;
}

function reserve(openFilesMax: number | undefined, others: Partial<FileReserveOptions> = {}): FileReserve {
  return new FileReserve({ openFilesMax, onExcess: () => undefined, onFull: () => undefined, ...others });
}

describe("the file descriptor reserve", () => {
  it("restricts clients to short HTTP/1 requests, then refuses clients, and refuses peers last", () => {
    const files = reserve(1024);
    const entries = [873, 874, 948, 949, 973, 974].map((fd) => [
      files.client(socketWithFd(fd)),
      files.peer(socketWithFd(fd)),
    ]);
    expect(entries).toEqual([
      ["normal", "normal"],
      ["short-lived", "normal"],
      ["short-lived", "normal"],
      ["refused", "normal"],
      ["refused", "normal"],
      ["refused", "refused"],
    ]);
  });

  it("admits 30 short-lived connections at a time, however many files the member has open", () => {
    const files = reserve(1024);
    const visitors = Array.from({ length: 31 }, (_, at) => socketWithFd(900 + at));
    expect(visitors.map((socket) => files.client(socket))).toEqual([...Array(30).fill("short-lived"), "refused"]);
    visitors[0]?.emit("close");
    expect([900, 930].map((fd) => files.client(socketWithFd(fd)))).toEqual(["short-lived", "refused"]);
  });

  it("leaves most of a small limit to clients, and refuses no connection if there is no limit", () => {
    expect(reserve(90).client(socketWithFd(59))).toBe("normal");
    expect(reserve(Infinity).client(socketWithFd(1_000_000))).toBe("normal");
    expect(reserve(undefined).client(socketWithFd(1_000_000))).toBe("normal");
  });

  it("reports that it is full once, and again only after a minute without excess connections", () => {
    let nowMs = 0;
    const reports: unknown[] = [];
    const files = reserve(1024, { nowMs: () => nowMs, onFull: (limits) => reports.push(limits) });
    for (nowMs = 0; nowMs <= 300_000; nowMs += 60_000) files.client(socketWithFd(1000));
    expect(reports).toEqual([{ openFilesMax: 1024, reserved: 150 }]);
    nowMs += 60_001;
    files.client(socketWithFd(1000));
    expect(reports).toHaveLength(2);
  });
});
