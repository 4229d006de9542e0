/** Tests of the chaos run's breakable links: identifying the connecting member, blocking, delaying and resetting. */
import { once } from "node:events";
import { existsSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { clients, Links } from "../support/network/links.js";

/** An echo server behind links that identify this process as "me". */
class Echo {
  readonly links = new Links(() => new Map([[process.pid, "me"]]));
  readonly server: Server = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.pipe(socket);
  });
  readonly #sockets: Socket[] = [];

  async listen(): Promise<string> {
    this.server.listen(0, "127.0.0.1");
    await once(this.server, "listening");
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  async dial(address: string): Promise<Receiver> {
    const { hostname, port } = new URL(address.includes("://") ? address : `http://${address}`);
    const socket = connect(Number(port), hostname);
    this.#sockets.push(socket);
    const receiver = new Receiver(socket);
    await once(socket, "connect");
    return receiver;
  }

  async dispose(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await this.links.dispose();
    this.server.close();
  }
}

/** A client socket and the text that it has received so far. */
class Receiver {
  text = "";
  closed = false;
  readonly socket: Socket;
  /** Resolves when the connection closes for any reason. */
  readonly whenClosed: Promise<void>;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.on("error", () => undefined);
    this.whenClosed = new Promise((resolve) => {
      socket.on("close", () => {
        this.closed = true;
        resolve();
      });
    });
    socket.on("data", (chunk: Buffer) => {
      this.text += chunk.toString();
    });
  }

  async receives(text: string): Promise<void> {
    while (this.text !== text) await once(this.socket, "data");
  }
}

describe.skipIf(!existsSync("/proc/net/tcp"))("links between members", () => {
  let echo: Echo;
  let target: string;
  beforeEach(async () => {
    echo = new Echo();
    target = await echo.listen();
  });
  afterEach(() => echo.dispose());

  it("identifies the connecting process and blocks one direction without losing data", async () => {
    const end = await echo.dial(await echo.links.inFrontOfPeers(target, "m1"));
    end.socket.write("a");
    await end.receives("a");
    echo.links.set("m1", "me", { blocked: true });
    const accepted = once(echo.server, "connection");
    const other = await echo.dial(await echo.links.inFrontOfPeers(target, "m1"));
    const [serverSocket] = (await accepted) as [Socket];
    other.socket.write("b");
    // The data reaches the server. Only the return direction is blocked.
    await once(serverSocket, "data");
    expect(other.text).toBe("");
    echo.links.heal();
    await other.receives("b");
  });

  it("does not affect other pairs", async () => {
    echo.links.setBoth("m1", "m2", { blocked: true });
    echo.links.setBoth(clients, "m1", { blocked: true });
    const end = await echo.dial(await echo.links.inFrontOfPeers(target, "m1"));
    end.socket.write("a");
    await end.receives("a");
  });

  it("delays data in both directions", async () => {
    const end = await echo.dial(await echo.links.inFrontOfClients(target.replace("http://", ""), "m1"));
    echo.links.setBoth(clients, "m1", { delayMs: 60 });
    const startedMs = performance.now();
    end.socket.write("a");
    await end.receives("a");
    expect(performance.now() - startedMs).toBeGreaterThanOrEqual(118);
  });

  it("limits throughput and delivers the data in chunks", async () => {
    const end = await echo.dial(await echo.links.inFrontOfClients(target.replace("http://", ""), "m1"));
    echo.links.set("m1", clients, { bytesPerSecondMax: 400_000 });
    const startedMs = performance.now();
    const text = "x".repeat(100_000);
    end.socket.write(text);
    await once(end.socket, "data");
    expect(end.text.length).toBeLessThan(text.length);
    await end.receives(text);
    expect(performance.now() - startedMs).toBeGreaterThanOrEqual(200);
  });

  it("does not propagate a close while the link is blocked", async () => {
    const accepted = once(echo.server, "connection");
    const end = await echo.dial(await echo.links.inFrontOfPeers(target, "m1"));
    const [serverSocket] = (await accepted) as [Socket];
    echo.links.setBoth("m1", "me", { blocked: true });
    serverSocket.destroy();
    end.socket.write("a");
    await once(serverSocket, "close");
    expect(end.closed).toBe(false);
    echo.links.heal();
    await end.whenClosed;
  });

  it("resets the connections of a pair", async () => {
    const end = await echo.dial(await echo.links.inFrontOfPeers(target, "m1"));
    end.socket.write("a");
    await end.receives("a");
    echo.links.reset("m1", "somebody else");
    expect(end.closed).toBe(false);
    echo.links.reset("me", "m1");
    await end.whenClosed;
  });

  it("closes connections from unknown processes", async () => {
    const strict = new Links(() => new Map());
    const end = await echo.dial(await strict.inFrontOfPeers(target, "m1"));
    await end.whenClosed;
    await strict.dispose();
  });
});
