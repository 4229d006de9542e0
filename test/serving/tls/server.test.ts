/** HTTP clients of a TLS server: HTTP/1 and HTTP/2 on one port, and the behaviour that differs from plaintext. */
import { get as getClear } from "node:http";
import { connect as connectHttp2, type IncomingHttpHeaders, type OutgoingHttpHeaders } from "node:http2";
import { get } from "node:https";
import { connect as connectTcp } from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { defaultConfig } from "../../../src/server/config/parse.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { freePort } from "../../support/free-ports.js";
import { identityFromFiles } from "./tls-fixtures.js";

let issuer: TestCa;
let issued: IssuedCertificate;

beforeAll(async () => {
  issuer = await TestCa.create("server");
  issued = await issuer.issue();
});

afterAll(() => issuer.remove());

const anywhere = ["https://127.0.0.1:0"];

type Config = NonNullable<Parameters<typeof startTestServer>[0]>["config"];

function start(more: Config = {}): Promise<TestServer> {
  const clientTls = { ...defaultConfig().clientTls, identity: identityFromFiles(issued) };
  const urls = { listenClientUrls: anywhere, advertiseClientUrls: anywhere };
  return startTestServer({ config: { ...urls, clientTls, ...more } });
}

interface HttpResponse {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

function requestHttp1(
  url: string,
  path: string,
  headers: Readonly<Record<string, string>> = {},
  caller?: IssuedCertificate,
): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    const send = url.startsWith("https:") ? get : getClear;
    send(
      `${url}${path}`,
      {
        ca: issuer.ca,
        cert: caller?.cert,
        key: caller?.key,
        agent: false,
        headers,
        checkServerIdentity: () => undefined,
      },
      (response) => {
        let body = "";
        response.setEncoding("utf8").on("data", (text: string) => (body += text));
        response.on("end", () => resolve({ status: response.statusCode, headers: response.headers, body }));
      },
    ).on("error", reject);
  });
}

function requestHttp2(url: string, headers: OutgoingHttpHeaders): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    const session = connectHttp2(url, { ca: issuer.ca });
    session.on("error", reject);
    const stream = session.request(headers, { endStream: true });
    let status: number | undefined;
    let seen: IncomingHttpHeaders = {};
    let body = "";
    stream.on("response", (head) => ((status = head[":status"]), (seen = head)));
    stream.setEncoding("utf8").on("data", (text: string) => (body += text));
    stream.on("error", reject);
    stream.once("end", () => {
      session.close();
      resolve({ status, headers: seen, body });
    });
  });
}

describe("a server with TLS", () => {
  it("accepts only its own origin over HTTP/2", async () => {
    await using server = await start();
    const [url = ""] = server.endpoints;
    const origins = [url, url.replace("https", "http"), "https://site.example"];
    const replies = await Promise.all(origins.map((origin) => requestHttp2(url, { ":path": "/version", origin })));
    expect(replies.map(({ status }) => status)).toEqual([200, 403, 403]);
  });

  it("returns the same responses over HTTP/1 and HTTP/2", async () => {
    await using server = await start();
    const [url = ""] = server.endpoints;
    for (const path of ["/version", "/health", "/livez?verbose", "/nothing", "/v3/nothing"]) {
      const [one, two] = [await requestHttp1(url, path), await requestHttp2(url, { ":path": path })];
      expect([two.status, two.body]).toEqual([one.status, one.body]);
      for (const name of ["content-type", "content-length", "access-control-allow-origin"]) {
        expect(two.headers[name]).toBe(one.headers[name]);
      }
    }
    expect((await requestHttp2(url, { ":path": "/metrics" })).body).toContain("etcd_server_has_leader 1");
    const options = await requestHttp2(url, { ":path": "/version", ":method": "OPTIONS" });
    expect([options.status, options.body]).toEqual([200, ""]);
    expect((await requestHttp2(url, { ":path": "/version", ":method": "HEAD" })).status).toBe(405);
  });

  it("recognizes gRPC only by its content type", async () => {
    await using server = await start();
    const [url = ""] = server.endpoints;
    const post = { ":path": "/etcdserverpb.KV/Range", ":method": "POST" };
    const grpc = await requestHttp2(url, { ...post, "content-type": "application/grpc" });
    expect(grpc.headers["content-type"]).toBe("application/grpc");
    const web = await requestHttp2(url, { ...post, "content-type": "application/grpc-web" });
    expect([web.status, web.headers["content-type"]]).toEqual([415, "application/grpc"]);
    expect((await requestHttp2(url, { ...post, "content-type": "application/json" })).status).toBe(404);
  });

  it("serves only gRPC on the client port when HTTP has a separate port", async () => {
    await using server = await start({ listenClientHttpUrls: [`https://127.0.0.1:${await freePort()}`] });
    const [url = ""] = server.endpoints;
    expect((await requestHttp2(url, { ":path": "/version" })).status).toBe(415);
    await expect(requestHttp1(url, "/version")).rejects.toThrow();
  });

  it("rejects revoked clients on the separate HTTP port too", async () => {
    const allowed = await issuer.issue();
    const revoked = await issuer.issue();
    const crlFile = issuer.write("split.crl", await issuer.revocationList([revoked]));
    const mutualTls = {
      identity: identityFromFiles(issued),
      requireCertificate: true,
      trustedCaFile: issuer.caFile,
      crlFile,
    };
    const http = `https://127.0.0.1:${await freePort()}`;
    const clientTls = { ...defaultConfig().clientTls, ...mutualTls };
    await using server = await start({ clientTls, listenClientHttpUrls: [http] });
    expect(server.endpoints).toHaveLength(1);
    expect((await requestHttp1(http, "/version", {}, allowed)).status).toBe(200);
    await expect(requestHttp1(http, "/version", {}, revoked)).rejects.toThrow();
    await expect(requestHttp1(http, "/version")).rejects.toThrow();
  });

  it("keeps accepting clients while many handshakes are stalled", async () => {
    await using server = await start();
    const [url = ""] = server.endpoints;
    const { port } = new URL(url);
    // A truncated first handshake record: its length field announces more data.
    const beginning = Buffer.from("160301020001", "hex");
    const sockets = Array.from({ length: 300 }, () => connectTcp(Number(port), "127.0.0.1"));
    for (const socket of sockets) socket.on("error", () => undefined).write(beginning);
    try {
      for (let count = 0; count < 3; count += 1) expect((await requestHttp1(url, "/version")).status).toBe(200);
    } finally {
      for (const socket of sockets) socket.destroy();
    }
  });

  it("applies the host whitelist to plaintext requests only", async () => {
    const plaintextUrl = `http://127.0.0.1:${await freePort()}`;
    await using server = await start({
      listenClientUrls: [...anywhere, plaintextUrl],
      hostWhitelist: ["db.example"],
    });
    const [url = ""] = server.endpoints;
    const headers = { Host: "evil.example" };
    expect((await requestHttp1(url, "/version", headers)).status).toBe(200);
    expect((await requestHttp2(url, { ":path": "/version", ":authority": "evil.example" })).status).toBe(200);
    const refused = await requestHttp1(plaintextUrl, "/version", headers);
    expect(refused.status).toBe(421);
    expect(refused.body).toContain("use https, or add the host to --host-whitelist");
    expect((await requestHttp1(plaintextUrl, "/version", { Host: "db.example" })).status).toBe(200);
  });

  it("serves metrics and health over TLS on an https metrics URL", async () => {
    const metrics = `https://127.0.0.1:${await freePort()}`;
    await using server = await start({ listenMetricsUrls: [metrics] });
    expect(server.endpoints).toHaveLength(1);
    expect((await requestHttp1(metrics, "/health")).body).toContain('"health":"true"');
    expect((await requestHttp1(metrics, "/version")).status).toBe(404);
  });

  it("refuses to start with an unusable key", async () => {
    const { certFile } = issued;
    const identity = { kind: "files", certFile, keyFile: certFile } as const;
    const bad = start({ clientTls: { ...defaultConfig().clientTls, identity } });
    await expect(bad).rejects.toMatchObject({ name: "TlsRefused", reason: "tls" });
  });
});
