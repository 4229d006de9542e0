/** HTTP/1 and HTTP/2 on one port: which server gets a connection, over TCP and Unix sockets. */
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createHttp1, get } from "node:http";
import { connect as connectHttp2, createServer as createHttp2 } from "node:http2";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import {
  clientRequests,
  type Listeners,
  type ListenRequest,
  openListeners,
} from "../../../src/serving/listen/listen.js";
import { parseListenUrl, sniffProtocol } from "../../../src/serving/listen/multiplexed-port.js";

let directory: string;
const opened: Listeners[] = [];

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-listen-"));
});

afterEach(async () => {
  await Promise.all(opened.splice(0).map((listeners) => listeners.close(0)));
  rmSync(directory, { recursive: true, force: true });
});

async function open(requests: readonly ListenRequest[], firstBytesTimeoutMs = 60_000): Promise<Listeners> {
  const listeners = await openListeners(requests, { firstBytesTimeoutMs });
  opened.push(listeners);
  return listeners;
}

function boundPort(listeners: Listeners, at = 0): number {
  return Number(/:(\d+)$/.exec(listeners.urls[at] ?? "")?.[1]);
}

const http1Server = createHttp1((_request, response) => void response.end("one"));
const http2Server = createHttp2((_request, response) => void response.end("two"));
const http1 = (socket: Socket): void => void http1Server.emit("connection", socket);
const http2 = (socket: Socket): void => void http2Server.emit("connection", socket);

function getHttp1(where: object): Promise<string> {
  return new Promise((resolve, reject) => {
    get({ ...where, agent: false }, (response) => {
      response.setEncoding("utf8").once("data", resolve);
    }).once("error", reject);
  });
}

function getHttp2(where: { port?: number; path?: string }): Promise<string> {
  return new Promise((resolve, reject) => {
    const session = connectHttp2("http://localhost", {
      createConnection: () => connect({ host: "127.0.0.1", ...where } as never),
    });
    session.once("error", reject);
    const stream = session.request({ ":path": "/" });
    stream.once("error", reject);
    stream.setEncoding("utf8").once("data", (text: string) => {
      session.close();
      resolve(text);
    });
  });
}

describe("a port", () => {
  it("serves HTTP/1 and HTTP/2 side by side", async () => {
    const port = boundPort(await open([{ url: "http://127.0.0.1:0", http1, http2 }]));
    expect(await Promise.all([getHttp1({ port }), getHttp2({ port }), getHttp1({ port }), getHttp2({ port })])).toEqual(
      ["one", "two", "one", "two"],
    );
  });

  it("reports the port that was chosen, also for localhost", async () => {
    const listeners = await open([
      { url: "http://localhost:0", http1 },
      { url: "http://127.0.0.1:0", http1 },
    ]);
    expect(listeners.urls[0]).toMatch(/^http:\/\/localhost:[1-9]\d*$/);
    expect(await getHttp1({ host: "127.0.0.1", port: boundPort(listeners) })).toBe("one");
    expect(await getHttp1({ port: boundPort(listeners, 1) })).toBe("one");
  });

  it("serves both protocols on a Unix socket", async () => {
    const path = join(directory, "a.sock");
    const listeners = await open([{ url: `unix://${path}`, http1, http2 }]);
    expect(listeners.urls).toEqual([`unix://${path}`]);
    expect(await getHttp1({ socketPath: path })).toBe("one");
    expect(await getHttp2({ path })).toBe("two");
  });

  it("removes a stale socket file at startup, and its own socket file on close", async () => {
    const path = join(directory, "b.sock");
    const killed = createServer();
    await new Promise<void>((resolve) => void killed.listen(`${path}.new`, resolve));
    renameSync(`${path}.new`, path);
    await new Promise<void>((resolve) => void killed.close(() => resolve()));
    expect(existsSync(path)).toBe(true);
    const listeners = await open([{ url: `unix://${path}`, http1 }]);
    expect(await getHttp1({ socketPath: path })).toBe("one");
    await listeners.close(0);
    expect(existsSync(path)).toBe(false);
  });

  it("does not replace a socket that is in use, or a non-empty file", async () => {
    const path = join(directory, "c.sock");
    await open([{ url: `unix://${path}`, http1 }]);
    await expect(open([{ url: `unix://${path}`, http1: http2 }])).rejects.toMatchObject({
      code: "EADDRINUSE",
      message: `listen ${path}: address already in use: another process is listening on this socket`,
    });
    expect(await getHttp1({ socketPath: path })).toBe("one");
    const file = join(directory, "data");
    writeFileSync(file, "precious");
    await expect(open([{ url: `unix://${file}`, http1 }])).rejects.toThrow(/the path is a non-empty file/);
    expect(readFileSync(file, "utf8")).toBe("precious");
  });

  const [major = 0, minor = 0] = process.versions.node.split(".").map(Number);
  it.skipIf(major < 22 || (major === 22 && minor < 12))("may be shared with other processes", async () => {
    const first = await openListeners([{ url: "http://127.0.0.1:0", http1 }], { reusePort: true });
    opened.push(first);
    const [url = ""] = first.urls;
    await expect(openListeners([{ url, http1 }])).rejects.toMatchObject({ code: "EADDRINUSE" });
    opened.push(await openListeners([{ url, http1 }], { reusePort: true }));
  });

  it("recognizes an HTTP/2 preface that arrives byte by byte", async () => {
    let taken = 0;
    const counting = (socket: Socket): void => {
      taken += 1;
      http2(socket);
    };
    const port = boundPort(await open([{ url: "http://127.0.0.1:0", http2: counting }]));
    const socket = connect({ port, noDelay: true });
    await once(socket, "connect");
    for (const byte of Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\u0004\0\0\0\0\0", "latin1")) {
      await new Promise((resolve) => socket.write(Buffer.from([byte]), resolve));
    }
    const [response] = (await once(socket, "data")) as [Buffer];
    expect(response[3]).toBe(4); // the type of the server's first frame: SETTINGS
    expect(taken).toBe(1);
    socket.destroy();
  });

  it("resets a connection whose protocol is not served there", async () => {
    const listeners = await open([
      { url: "http://127.0.0.1:0", http2 },
      { url: "http://127.0.0.1:0", http1 },
    ]);
    await expect(getHttp1({ port: boundPort(listeners) })).rejects.toThrow(/ECONNRESET|socket hang up/);
    await expect(getHttp2({ port: boundPort(listeners, 1) })).rejects.toThrow();
  });

  it("closes a connection that stays silent too long", async () => {
    const port = boundPort(await open([{ url: "http://127.0.0.1:0", http1 }], 30));
    const socket = connect({ port }).resume();
    await once(socket, "close");
  });

  it("releases a connection that ends before its protocol is known", async () => {
    const listeners = await open([{ url: "http://127.0.0.1:0", http1 }]);
    const socket = connect({ port: boundPort(listeners) }).resume();
    await once(socket, "connect");
    socket.end("PR");
    await once(socket, "close");
    await listeners.close(60_000);
  });
});

describe("opening", () => {
  it("opens all listeners or none", async () => {
    const taken = createServer();
    await new Promise<void>((resolve) => void taken.listen(0, "127.0.0.1", resolve));
    const { port } = taken.address() as { port: number };
    const path = join(directory, "c.sock");
    const requests = [
      { url: `unix://${path}`, http1 },
      { url: `http://127.0.0.1:${port}`, http1 },
    ];
    await expect(openListeners(requests)).rejects.toThrow("EADDRINUSE");
    expect(existsSync(path)).toBe(false);
    taken.close();
  });

  it.each([
    ["https://127.0.0.1:0", "no certificate and key are configured"],
    ["unixs:///a", "no certificate and key are configured"],
    ["ftp://127.0.0.1:0", "the scheme must be http, https, unix or unixs"],
    ["http://127.0.0.1", "expected scheme://host:port"],
  ])("rejects %s", async (url, message) => {
    await expect(openListeners([{ url, http1 }])).rejects.toThrow(message);
  });

  it("parses hosts and ports", () => {
    expect(parseListenUrl("http://[::1]:5")).toEqual({ host: "::1", port: 5 });
    expect(parseListenUrl("http://localhost:5")).toEqual({ host: "127.0.0.1", port: 5 });
    expect(parseListenUrl("unix:///run/x")).toEqual({ path: "/run/x" });
  });
});

describe("closing", () => {
  it("stops accepting, closes connections of unknown protocol immediately, and closes others after the grace period", async () => {
    let served: Socket | undefined;
    const listeners = await open([{ url: "http://127.0.0.1:0", http1: (socket) => void (served = socket.resume()) }]);
    const port = boundPort(listeners);
    const silent = connect({ port }).resume();
    const busy = connect({ port }).resume();
    busy.write("GET / HTTP/1.1\r\n");
    await Promise.all([once(silent, "connect"), expect.poll(() => served).toBeDefined()]);
    const closed = listeners.close(50);
    await Promise.all([once(silent, "close"), once(busy, "close"), closed]);
    await expect(getHttp1({ port })).rejects.toThrow("ECONNREFUSED");
  });

  it("does not wait for the grace period if all connections close first", async () => {
    let served: Socket | undefined;
    const listeners = await open([{ url: "http://127.0.0.1:0", http1: (socket) => void (served = socket.resume()) }]);
    const client = connect({ port: boundPort(listeners) }).resume();
    client.write("GET / HTTP/1.1\r\n");
    await expect.poll(() => served).toBeDefined();
    const closed = listeners.close(600_000);
    served?.end();
    await closed;
  });
});

describe("the first bytes", () => {
  it.each([
    ["", undefined],
    ["PRI", undefined],
    ["PRI * HTTP/2.0\r", undefined],
    ["PRI * HTTP/2.0\r\n", "http2"],
    ["PRI * HTTP/2.0\r\n\r\nSM", "http2"],
    ["P", undefined],
    ["POST / HTTP/1.1", "http1"],
    ["PRI * HTTP/1.1\r\n", "http1"],
    ["\u0016", "tls"],
    ["\u0016\u0003\u0001", "tls"],
  ])("%j are detected as %s", (text, protocol) => {
    expect(sniffProtocol(Buffer.from(text, "latin1"))).toBe(protocol);
  });
});

const httpOverHttp2 = () => {};

describe("the client listener plan", () => {
  const plan = {
    clientUrls: ["c"],
    clientHttpUrls: [],
    metricsUrls: ["m"],
    grpc: http2,
    http: http1,
    httpOverHttp2,
    metrics: http1,
  };

  it("shares the client URLs between gRPC and HTTP", () => {
    expect(clientRequests(plan)).toEqual([
      { url: "c", http1, http2 },
      { url: "m", http1 },
    ]);
  });

  it("removes HTTP from the client URLs if there are separate HTTP URLs", () => {
    expect(clientRequests({ ...plan, clientHttpUrls: ["h", "https://h"] })).toEqual([
      { url: "c", http2 },
      { url: "h", http1 },
      { url: "https://h", http1, http2: httpOverHttp2 },
      { url: "m", http1 },
    ]);
  });
});

describe("held connections", () => {
  it("wait until serving starts, and then continue in their protocol", async () => {
    const listeners = await openListeners([{ url: "http://127.0.0.1:0", http1, http2, hold: true }]);
    opened.push(listeners);
    const port = boundPort(listeners);
    const responses: string[] = [];
    const early = [getHttp1({ port }), getHttp2({ port })].map(async (response) => responses.push(await response));
    const sockets = [connect(port, "127.0.0.1"), connect(port, "127.0.0.1")];
    await Promise.all(sockets.map((socket) => once(socket, "connect")));
    sockets[0]?.resetAndDestroy(); // disconnects while it is held
    expect(responses).toEqual([]);
    listeners.serve();
    await Promise.all(early);
    expect(responses.toSorted()).toEqual(["one", "two"]);
    expect(await getHttp1({ port })).toBe("one");
    sockets[1]?.destroy();
  });

  it("occur only on ports with the hold option, while other ports serve immediately", async () => {
    const listeners = await open([
      { url: "http://127.0.0.1:0", http1, hold: true },
      { url: "http://127.0.0.1:0", http1 },
    ]);
    expect(await getHttp1({ port: boundPort(listeners, 1) })).toBe("one");
    listeners.serve();
    expect(await getHttp1({ port: boundPort(listeners, 0) })).toBe("one");
    expect(await getHttp1({ port: boundPort(listeners, 1) })).toBe("one");
  });

  it("are closed when the listeners close", async () => {
    const listeners = await openListeners([{ url: "http://127.0.0.1:0", http1, hold: true }]);
    const socket = connect(boundPort(listeners), "127.0.0.1");
    socket.on("error", () => undefined);
    await once(socket, "connect");
    const closed = new Promise((resolve) => socket.resume().once("close", resolve));
    await listeners.close(60_000);
    await closed;
  });
});
