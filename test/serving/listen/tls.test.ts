/** TLS ports: ALPN, plaintext and TLS on the same port, and clients that use the wrong one. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer as createHttp1, get as getClear } from "node:http";
import { connect as connectHttp2, createServer as createHttp2 } from "node:http2";
import { get } from "node:https";
import { connect as connectTcp, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type ConnectionOptions, connect } from "node:tls";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { type Listeners, type ListenRequest, openListeners } from "../../../src/serving/listen/listen.js";
import type { ClientIdentity, Secure } from "../../../src/serving/listen/multiplexed-port.js";
import { RefusalLog, TlsAcceptor } from "../../../src/serving/tls/acceptor.js";
import { TestCa } from "../../support/certificates.js";
import { freePort } from "../../support/free-ports.js";
import { logTo, mutualTls, openTestTls } from "../tls/tls-fixtures.js";

let ours: TestCa;
let client: { readonly cert: string; readonly key: string; readonly ca: string };
let secure: Secure;
let directory: string;
const lines: string[] = [];
const mismatches: string[] = [];
const callers: ClientIdentity[] = [];
const listening: Listeners[] = [];

beforeAll(async () => {
  ours = await TestCa.create("ours");
  directory = mkdtempSync(join(tmpdir(), "litecd-listen-tls-"));
  client = { ...(await ours.issue({ commonName: "alice" })), ca: ours.ca };
  const { admission } = await openTestTls(await mutualTls({ signedBy: ours }));
  if (admission === undefined) throw new Error("expected a server certificate");
  const complaints = new RefusalLog(logTo(lines));
  secure = (protocols, onSecured) => {
    const acceptor = new TlsAcceptor({ admission, protocols, endpoint: "client", refusalLog: complaints, onSecured });
    return (socket) => acceptor.accept(socket);
  };
});

afterAll(() => {
  ours.remove();
  rmSync(directory, { recursive: true, force: true });
});

afterEach(async () => {
  await Promise.all(listening.splice(0).map((listeners) => listeners.close(0)));
  for (const list of [lines, mismatches, callers]) list.length = 0;
});

function onMismatch(remote: string, reason: string): void {
  mismatches.push(`${remote} ${reason}`);
}

async function open(requests: readonly ListenRequest[], firstBytesTimeoutMs = 60_000): Promise<Listeners> {
  const handshakeTimeoutMs = Math.min(firstBytesTimeoutMs, 10_000);
  const listeners = await openListeners(requests, { secure, onMismatch, firstBytesTimeoutMs, handshakeTimeoutMs });
  listening.push(listeners);
  return listeners;
}

function boundPort({ urls }: Listeners, at = 0): number {
  return Number(/:(\d+)$/.exec(urls[at] ?? "")?.[1]);
}

const http1Server = createHttp1((_request, response) => void response.end("one"));
const http2Server = createHttp2((_request, response) => void response.end("two"));
const http1 = (socket: Socket, caller: ClientIdentity): void => {
  callers.push(caller);
  http1Server.emit("connection", socket);
};
const http2 = (socket: Socket, caller: ClientIdentity): void => {
  callers.push(caller);
  http2Server.emit("connection", socket);
};
const url = "https://127.0.0.1:0";

function getHttp1(port: number, options: ConnectionOptions = {}): Promise<string> {
  return new Promise((resolve, reject) => {
    const where = { host: "127.0.0.1", port, ...client, ...options, agent: false };
    get(where, (response) => response.setEncoding("utf8").once("data", resolve)).on("error", reject);
  });
}

function getHttp2(make: () => Socket): Promise<string> {
  return new Promise((resolve, reject) => {
    const session = connectHttp2("https://localhost", { createConnection: make });
    session.on("error", reject);
    const stream = session.request({ ":path": "/" });
    stream.on("error", reject);
    stream.setEncoding("utf8").once("data", (text: string) => {
      session.close();
      resolve(text);
    });
  });
}

function secured(port: number, ALPNProtocols: readonly string[] = ["h2"]): Socket {
  return connect({ host: "127.0.0.1", port, ...client, ALPNProtocols: [...ALPNProtocols] });
}

/** Resolves when the connection closes, for any reason. */
function closed(socket: Socket): Promise<void> {
  return new Promise((resolve) => void socket.resume().once("close", () => resolve()));
}

describe("a port with TLS", () => {
  it("serves gRPC to clients that negotiate h2 and HTTP/1 to all others, and passes on the certificate name", async () => {
    const port = boundPort(await open([{ url, http1, http2 }]));
    expect(await getHttp2(() => secured(port))).toBe("two");
    expect(await getHttp2(() => secured(port, ["http/1.1", "h2"]))).toBe("two");
    expect(await getHttp1(port)).toBe("one");
    expect(await getHttp1(port, { ALPNProtocols: ["http/1.1"] })).toBe("one");
    expect(await getHttp1(port, { maxVersion: "TLSv1.2" })).toBe("one");
    expect(callers).toEqual(Array.from({ length: 5 }, () => ({ certificateName: "alice" })));
  });

  it("serves a Unix socket", async () => {
    const path = join(directory, "s.sock");
    await open([{ url: `unixs://${path}`, http1, http2 }]);
    const over = (ALPNProtocols: string[]) =>
      connect({ socket: connectTcp({ path }), host: "localhost", servername: "localhost", ...client, ALPNProtocols });
    expect(await getHttp2(() => over(["h2"]))).toBe("two");
    expect(callers).toEqual([{ certificateName: "alice" }]);
  });

  it("rejects a client that wants a protocol which the port does not serve", async () => {
    const listeners = await open([
      { url, http1 },
      { url, http2 },
    ]);
    expect(await getHttp1(boundPort(listeners))).toBe("one");
    expect(await getHttp2(() => secured(boundPort(listeners, 1)))).toBe("two");
    await expect(getHttp2(() => secured(boundPort(listeners)))).rejects.toThrow(/no application protocol/i);
    await expect(getHttp1(boundPort(listeners, 1), { ALPNProtocols: ["http/1.1"] })).rejects.toThrow(
      /no application protocol/i,
    );
    await expect(getHttp1(boundPort(listeners, 1))).rejects.toThrow();
  });

  it("disconnects clients that negotiate h2 and then send something else, or nothing", async () => {
    const port = boundPort(await open([{ url, http1, http2 }], 400));
    const wrongProtocol = secured(port);
    wrongProtocol.on("error", () => undefined);
    wrongProtocol.write("GET / HTTP/1.1\r\n\r\n");
    const silent = secured(port);
    silent.on("error", () => undefined);
    await Promise.all([wrongProtocol, silent].map(closed));
    expect(callers).toEqual([]);
  });
});

describe("plaintext and TLS on one port", () => {
  it("are distinguished by the first byte", async () => {
    const port = await freePort();
    const listeners = await open([
      { url: `http://127.0.0.1:${port}`, http1, http2 },
      { url: `https://127.0.0.1:${port}`, http1, http2 },
    ]);
    expect(listeners.urls).toEqual([`http://127.0.0.1:${port}`, `https://127.0.0.1:${port}`]);
    expect(await getHttp1(port)).toBe("one");
    expect(await getHttp2(() => secured(port))).toBe("two");
    expect(await getHttp2(() => connectTcp(port, "127.0.0.1"))).toBe("two");
    const plaintext = new Promise<string>((resolve) => {
      getClear({ host: "127.0.0.1", port, agent: false }, (response) =>
        response.setEncoding("utf8").once("data", resolve),
      );
    });
    expect(await plaintext).toBe("one");
    expect(callers.map(({ certificateName }) => certificateName)).toEqual(["alice", "alice", undefined, undefined]);
    expect(mismatches).toEqual([]);
  });
});

describe("a connection beyond the open file limit", () => {
  it("is served only over HTTP/1, with TLS and in plaintext", async () => {
    const port = await freePort();
    const requests = ["http", "https"].map((scheme) => ({ url: `${scheme}://127.0.0.1:${port}`, http1, http2 }));
    listening.push(await openListeners(requests, { secure, admit: () => "short-lived" }));
    expect(await getHttp1(port, { ALPNProtocols: ["h2", "http/1.1"] })).toBe("one");
    expect(await (await fetch(`http://127.0.0.1:${port}`)).text()).toBe("one");
    await expect(getHttp2(() => secured(port))).rejects.toThrow(/no application protocol/i);
    await expect(getHttp2(() => connectTcp(port, "127.0.0.1"))).rejects.toThrow(/ECONNRESET|closed/);
  });
});

describe("a client with the wrong TLS mode", () => {
  it("on a TLS port gets an HTTP 400 that asks for https, or is disconnected", async () => {
    const port = boundPort(await open([{ url, http1, http2 }]));
    const socket = connectTcp(port, "127.0.0.1");
    let response = "";
    socket.on("data", (chunk: Buffer) => (response += chunk.toString()));
    socket.write("GET / HTTP/1.1\r\nHost: x\r\n\r\n");
    await closed(socket);
    expect(response).toMatch(/^HTTP\/1\.0 400 Bad Request\r\n[^]*\r\n\r\nThis port requires TLS: use https\.\n$/);
    await expect(getHttp2(() => connectTcp(port, "127.0.0.1"))).rejects.toThrow(/ECONNRESET|closed|canceled|hang up/);
    expect(mismatches.map((line) => line.replace(/:\d+/, ""))).toEqual([
      "127.0.0.1 the client uses plaintext, but this port requires TLS",
      "127.0.0.1 the client uses plaintext, but this port requires TLS",
    ]);
  });

  it("cannot keep the connection open by continuing to send", async () => {
    const port = boundPort(await open([{ url, http1, http2 }], 300));
    const socket = connectTcp({ port, host: "127.0.0.1", allowHalfOpen: true });
    socket.on("error", () => undefined).resume();
    socket.write("POST / HTTP/1.1\r\n\r\n");
    const sending = setInterval(() => socket.write("more"), 20);
    await closed(socket);
    clearInterval(sending);
  });

  it("on a plaintext port gets a plaintext reply, or is disconnected", async () => {
    const listeners = await open([
      { url: "http://127.0.0.1:0", http1, http2 },
      { url: "http://127.0.0.1:0", http2 },
    ]);
    await expect(getHttp1(boundPort(listeners))).rejects.toThrow(/wrong version number/);
    await expect(getHttp1(boundPort(listeners, 1))).rejects.toThrow(/disconnected|ECONNRESET|hang up/);
    expect(mismatches).toHaveLength(2);
    expect(mismatches[0]).toContain("the client uses TLS, but this port is plaintext");
  });
});

describe("closing", () => {
  it("does not wait for handshakes, and closes established connections after the grace period", async () => {
    const listeners = await open([{ url, http1: (socket) => void socket.resume(), http2 }]);
    const port = boundPort(listeners);
    const silent = connectTcp(port, "127.0.0.1").resume();
    const halfway = connectTcp(port, "127.0.0.1").resume();
    halfway.write(Buffer.of(22, 3, 1, 1, 0, 1));
    const inside = secured(port, ["http/1.1"]);
    for (const socket of [silent, halfway, inside]) socket.on("error", () => undefined);
    await Promise.all([once(inside, "secureConnect"), once(silent, "connect")]);
    inside.resume();
    const ends = [silent, halfway, inside].map(
      (socket) => new Promise((resolve) => void socket.once("close", resolve)),
    );
    await listeners.close(50);
    await Promise.all(ends);
  });

  it("opens nothing if a URL needs a certificate and none is configured", async () => {
    const request = { url, http1 };
    await expect(openListeners([request])).rejects.toThrow(
      `cannot listen on ${url}: no certificate and key are configured`,
    );
  });
});

describe("held connections", () => {
  it("complete their handshake only once serving starts", async () => {
    const listeners = await open([{ url, http1, http2, hold: true }]);
    const port = boundPort(listeners);
    const response = getHttp1(port);
    const early = secured(port, ["http/1.1"]);
    await once(early, "connect");
    expect(callers).toEqual([]);
    listeners.serve();
    expect(await response).toBe("one");
    early.destroy();
  });
});
