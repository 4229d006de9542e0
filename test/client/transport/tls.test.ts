/** Client TLS: the error message for each kind of failure, and certificate reloading. */
import { rename, writeFile } from "node:fs/promises";
import { createServer, Socket } from "node:net";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import { createClient, type LogEntry, type TlsOptions } from "../../../src/client/index.js";
import { resolveSettings } from "../../../src/client/options.js";
import { parseEndpoint } from "../../../src/client/transport/endpoint-urls.js";
import { grpcTransport } from "../../../src/client/transport/lazy-grpc.js";
import { connectorFor } from "../../../src/client/transport/socket-connector.js";
import { type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { startGrpcStub } from "../../support/network/grpc-stub.js";
import { hourMs, waitedOutMs } from "../../support/timing.js";

let trustedCa: TestCa;
let untrustedCa: TestCa;
let server: IssuedCertificate;
beforeAll(async () => {
  trustedCa = await TestCa.create("house CA");
  untrustedCa = await TestCa.create("some other CA");
  server = await trustedCa.issue({ commonName: "the server" });
});
afterAll(() => {
  trustedCa.remove();
  untrustedCa.remove();
});

/** Returns the error of a get. The get must fail before its deadline, since a retry cannot fix these failures. */
async function failure(endpoint: string, tls: TlsOptions | undefined): Promise<Error> {
  await using client = createClient({
    endpoints: endpoint,
    timeoutMs: hourMs,
    ...(tls === undefined ? {} : { tls }),
  });
  const error = await client.get("x").then(
    () => new Error("the call succeeded"),
    (cause: unknown) => cause as Error,
  );
  expect(error).toMatchObject({ code: "ConnectFailed", outcome: "not-applied" });
  return error;
}

describe("a failed handshake names the certificate, the reason and the option", () => {
  it.each([
    [
      "has expired",
      { from: -48, until: -24 },
      /server's certificate \(CN=the server, issued by CN=house CA, .*has expired/,
    ],
    ["is not valid yet", { from: 24, until: 48 }, /server's certificate \(CN=the server.*is not valid yet/],
  ])("when the server's certificate %s", async (_, validHours, text) => {
    const { cert, key } = await trustedCa.issue({ commonName: "the server", validHours });
    await using stub = await startGrpcStub({ tls: { cert, key } });
    expect((await failure(stub.endpoint, { ca: trustedCa.ca })).message).toMatch(text);
  });

  it("when its issuer is not trusted", async () => {
    await using stub = await startGrpcStub({ tls: { cert: server.cert, key: server.key } });
    const { message } = await failure(stub.endpoint, { ca: { file: untrustedCa.caFile } });
    expect(message).toContain("(CN=the server, issued by CN=house CA");
    expect(message).toContain(`was not issued by a CA in tls.ca (${untrustedCa.caFile})`);
    expect((await failure(stub.endpoint, undefined)).message).toContain("Node's root certificates (tls.ca is not set)");
  });

  it("when it is for another name", async () => {
    await using stub = await startGrpcStub({ tls: { cert: server.cert, key: server.key } });
    const { message } = await failure(stub.endpoint, { ca: trustedCa.ca, serverName: "db.example" });
    expect(message).toContain("is not valid for db.example, only for IP Address:127.0.0.1");
    expect(message).toContain("tls.serverName");
  });

  it("when the server checks the client certificate after the handshake and closes the connection", async () => {
    const { cert, key } = await untrustedCa.issue();
    const serverTls = {
      cert: server.cert,
      key: server.key,
      ca: trustedCa.ca,
      requestCert: true,
      rejectUnauthorized: true,
    };
    await using stub = await startGrpcStub({ tls: serverTls });
    await using client = createClient({ endpoints: stub.endpoint, tls: { ca: trustedCa.ca, cert, key } });
    await expect(client.get("x", { timeoutMs: waitedOutMs })).rejects.toMatchObject({
      code: "ConnectFailed",
      message: expect.stringMatching(/after the handshake: the client certificate tls\.cert .* from an untrusted CA/),
      retryable: true,
    });
    const late = await trustedCa.issue({ validHours: { from: -48, until: -24 } });
    const { message } = await failure(stub.endpoint, { ca: trustedCa.ca, cert: late.cert, key: late.key });
    expect(message).toMatch(/the client certificate tls\.cert .* has expired/);
    await using bare = createClient({ endpoints: stub.endpoint, tls: { ca: trustedCa.ca } });
    await expect(bare.get("x")).rejects.toThrow("the server requires a client certificate: set tls.cert and tls.key");
  });

  it("when the server uses plaintext", async () => {
    await using stub = await startGrpcStub();
    const { message } = await failure(stub.endpoint.replace("http:", "https:"), { ca: trustedCa.ca });
    expect(message).toContain("does not use TLS: use http://");
  });

  it("when the server resets the connection before the handshake", async () => {
    const tls = { ca: { file: trustedCa.caFile } };
    const url = parseEndpoint("https://127.0.0.1:1", true);
    const socket = new Socket();
    const opening = connectorFor(url, resolveSettings({ endpoints: "https://127.0.0.1:1", tls }))
      .attempt()
      .open(socket);
    // The connection breaks while the files are read.
    socket.destroy(Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET" }));
    await expect(opening).rejects.toThrow("the server closed the connection during the handshake");
  });

  it("while the next attempt is in progress, but not after it has failed for another reason", async () => {
    const endpoints = "https://127.0.0.1:1";
    const settings = resolveSettings({ endpoints, tls: { ca: trustedCa.ca } });
    const connector = connectorFor(parseEndpoint(endpoints, true), settings);
    const attempt = connector.attempt();
    const socket = new Socket();
    await attempt.begin();
    const opening = attempt.open(socket);
    socket.destroy(Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET" }));
    const error = await opening.catch((cause: unknown) => cause);
    await attempt.begin();
    expect(await connector.diagnosis()).toBe(error);
    // The second attempt never opened a socket, as when the TCP connection is refused.
    await attempt.begin();
    expect(await connector.diagnosis()).toBeUndefined();
  });

  it("when the server uses TLS and the client does not", async () => {
    await using stub = await startGrpcStub({ tls: { cert: server.cert, key: server.key } });
    const { message } = await failure(stub.endpoint.replace("https:", "http:"), undefined);
    expect(message).toContain("the server uses TLS: use https://");
  });
});

describe("invalid TLS options are reported before connecting", () => {
  /** No connection is made, so no server is needed. */
  const nowhere = "https://127.0.0.1:1";

  it("a key that does not match the certificate", async () => {
    const other = await trustedCa.issue();
    const tls = { ca: trustedCa.ca, cert: { file: server.certFile }, key: { file: other.keyFile } };
    const { message } = await failure(nowhere, tls);
    for (const part of ["tls.key", other.keyFile, "tls.cert", server.certFile]) expect(message).toContain(part);
    expect(message).toMatch(/is not the key of/);
  });

  it("a missing file", async () => {
    const { message } = await failure(nowhere, { ca: { file: join(trustedCa.directory, "gone.pem") } });
    expect(message).toMatch(/tls\.ca \(.*gone\.pem\) cannot be read: ENOENT/);
  });

  it("a certificate without its key", async () => {
    expect((await failure(nowhere, { cert: server.cert })).message).toContain("tls.key is missing");
  });

  it.each([
    ["empty", "", /holds no certificate/],
    ["not PEM", "certificate", /holds no certificate/],
    ["truncated", "-----BEGIN CERTIFICATE-----\nMIIB", /holds no certificate/],
    ["broken", "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n", /certificate 1 cannot be read/],
  ])("a CA bundle that is %s does not fall back to the system roots", async (_, ca, text) => {
    expect((await failure(nowhere, { ca })).message).toMatch(text);
  });

  it("a private key never appears in the error", async () => {
    const key = server.key.replace("MIG", "!!!");
    const error = await failure(nowhere, { cert: server.cert, key });
    expect(error.message).toContain("tls.key holds no private key");
    const secret = server.key.split("\n")[2] ?? "";
    expect(secret).toHaveLength(64);
    for (let cause: unknown = error; cause instanceof Error; cause = cause.cause) {
      expect(`${cause.message}${cause.stack}`).not.toContain(secret);
    }
  });
});

/** Creates a connection that the test can break repeatedly, to check which client certificate the next handshake presents. */
async function createRotationFixture(reloadIntervalMs: number) {
  const [certFile, keyFile] = ["rotating.crt", "rotating.key"].map((name) => join(trustedCa.directory, name)) as [
    string,
    string,
  ];
  const [first, second] = [await trustedCa.issue(), await trustedCa.issue()];
  await writeFile(certFile, first.cert);
  await writeFile(keyFile, first.key);
  const stub = await startGrpcStub({
    tls: { cert: server.cert, key: server.key, ca: trustedCa.ca, requestCert: true, rejectUnauthorized: true },
  });
  const entries: LogEntry[] = [];
  const tls = { ca: trustedCa.ca, cert: { file: certFile }, key: { file: keyFile }, reloadIntervalMs };
  const settings = resolveSettings({ endpoints: stub.endpoint, tls, log: (entry) => void entries.push(entry) });
  const connection = grpcTransport.connect(stub.endpoint, settings);
  /** Breaks the connection and returns the serial number of the certificate that the next one presents. */
  const reconnect = async (): Promise<string | undefined> => {
    stub.cut();
    await expect.poll(() => stub.connectionCount + Number(connection.isReady())).toBe(0);
    const before = stub.clientSerials.length;
    await expect
      .poll(async () => {
        await connection.ready({ timeoutMs: hourMs, signal: undefined });
        return connection.isReady();
      })
      .toBe(true);
    expect(stub.clientSerials.length).toBeGreaterThan(before);
    return stub.clientSerials.at(-1);
  };
  return {
    first,
    second,
    certFile,
    keyFile,
    entries,
    reconnect,
    [Symbol.asyncDispose]: async () => {
      connection.close();
      await stub[Symbol.asyncDispose]();
    },
  };
}

/** Replaces the file atomically, as cert-manager and certbot do. */
async function put(file: string, text: string): Promise<void> {
  await writeFile(`${file}.new`, text);
  await rename(`${file}.new`, file);
}

describe("rotated certificates", () => {
  it("are used by the next connection, but only once the certificate and key match", async () => {
    await using fixture = await createRotationFixture(0);
    const { first, second, entries } = fixture;
    expect(await fixture.reconnect()).toBe(first.serial);
    await put(fixture.certFile, second.cert);
    expect(await fixture.reconnect()).toBe(first.serial);
    expect(await fixture.reconnect()).toBe(first.serial);
    expect(entries).toMatchObject([
      { level: "warn", message: expect.stringContaining("is not the key of the certificate") },
    ]);
    await put(fixture.keyFile, second.key.slice(0, 100));
    expect(await fixture.reconnect()).toBe(first.serial);
    await put(fixture.keyFile, second.key);
    expect(await fixture.reconnect()).toBe(second.serial);
    await put(fixture.certFile, "");
    expect(await fixture.reconnect()).toBe(second.serial);
  });

  it("are not reloaded before reloadIntervalMs has passed", async () => {
    await using fixture = await createRotationFixture(3_600_000);
    expect(await fixture.reconnect()).toBe(fixture.first.serial);
    await put(fixture.certFile, fixture.second.cert);
    await put(fixture.keyFile, fixture.second.key);
    expect(await fixture.reconnect()).toBe(fixture.first.serial);
    expect(fixture.entries).toEqual([]);
  });
});

describe("insecureSkipVerify", () => {
  afterEach(() => void vi.restoreAllMocks());

  it("emits one process warning if no logger is configured", async () => {
    const warning = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    const { cert, key } = await untrustedCa.issue({ names: [] });
    await using stub = await startGrpcStub({ tls: { cert, key } });
    await using client = createClient({ endpoints: stub.endpoint, tls: { insecureSkipVerify: true } });
    await client.raw.kv.range({ key: new Uint8Array([1]) });
    // Streams use a separate connection.
    await using _ = client.watch("x", { from: 1 });
    await expect.poll(() => stub.connectionCount).toBe(2);
    expect(warning.mock.calls.map(([message]) => message)).toEqual([expect.stringContaining("is not verified")]);
  });
});

it("treats a connection that the server closes during the handshake as retryable", async () => {
  const closingServer = createServer((socket) => void socket.once("data", () => socket.destroy()));
  await new Promise<void>((resolve) => closingServer.listen(0, "127.0.0.1", resolve));
  const address = closingServer.address();
  if (address === null || typeof address === "string") throw new Error("the server is not bound to a TCP port");
  await using client = createClient({ endpoints: `https://127.0.0.1:${address.port}`, tls: { ca: trustedCa.ca } });
  const error = await client.get("x", { timeoutMs: waitedOutMs }).catch((cause: unknown) => cause);
  expect(error).toMatchObject({ code: "ConnectFailed", retryable: true });
  expect(String(error)).toContain("closed the connection during the handshake");
  await new Promise((resolve) => closingServer.close(resolve));
});
