/** Tests of the TLS acceptor: which handshakes it accepts, when they time out, and what it logs. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect as connectTcp, createServer, type Socket } from "node:net";
import { type ConnectionOptions, connect } from "node:tls";
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import type { SecuredConnection } from "../../../src/serving/listen/multiplexed-port.js";
import { type Admission, RefusalLog, TlsAcceptor } from "../../../src/serving/tls/acceptor.js";
import type { TlsConfig } from "../../../src/serving/tls/config.js";
import { TestCa } from "../../support/certificates.js";
import { hourMs, useStallFreeClock } from "../../support/timing.js";
import { identityFromFiles, logTo, mutualTls, openTestTls, plainTls } from "./tls-fixtures.js";

const polling = { timeout: 10_000, interval: 5 };

let ours: TestCa;
let theirs: TestCa;

beforeAll(async () => {
  [ours, theirs] = await Promise.all([TestCa.create("ours"), TestCa.create("theirs")]);
});

afterAll(() => {
  ours.remove();
  theirs.remove();
});

const closers: (() => Promise<void>)[] = [];

afterEach(async () => {
  vi.useRealTimers();
  await Promise.all(closers.splice(0).map((close) => close()));
});

interface TestPort {
  readonly port: number;
  readonly admission: Admission;
  readonly lines: string[];
  readonly accepted: SecuredConnection[];
}

/** Opens a TLS port that sends "in" to every client that it accepts. */
async function openPort(config: TlsConfig, handshakeTimeoutMs = 10_000): Promise<TestPort> {
  const lines: string[] = [];
  const accepted: SecuredConnection[] = [];
  const logger = logTo(lines);
  const { admission } = await openTestTls(config, logger);
  if (admission === undefined) throw new Error("there is no certificate");
  const acceptor = new TlsAcceptor({
    admission,
    protocols: ["h2", "http/1.1"],
    endpoint: "client",
    refusalLog: new RefusalLog(logger),
    handshakeTimeoutMs,
    onSecured: (secured) => {
      accepted.push(secured);
      secured.socket.end("in");
    },
  });
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    acceptor.accept(socket);
  });
  await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
  closers.push(async () => {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => void server.close(resolve));
  });
  return { port: (server.address() as { port: number }).port, admission, lines, accepted };
}

interface HandshakeResult {
  readonly received: string;
  readonly error: string | undefined;
  readonly isReused: boolean;
  readonly session: Buffer | undefined;
}

/** Connects, waits for the connection to close, and returns what happened. */
async function handshake({ port }: TestPort, options: ConnectionOptions = {}): Promise<HandshakeResult> {
  const socket = connect({ port, host: "127.0.0.1", ca: ours.ca, ...options });
  let received = "";
  let error: string | undefined;
  let session: Buffer | undefined;
  let isReused = false;
  socket.on("secureConnect", () => (isReused = socket.isSessionReused()));
  socket.on("data", (chunk: Buffer) => (received += chunk.toString()));
  socket.on("error", (reason: NodeJS.ErrnoException) => (error = reason.code ?? reason.message));
  socket.on("session", (ticket: Buffer) => (session = ticket));
  await new Promise((resolve) => void socket.once("close", resolve));
  return { received, error, isReused, session };
}

function hasWarning({ lines }: TestPort, text: string): boolean {
  return lines.some((line) => line.includes('"level":"warn"') && line.includes(text));
}

const server = async (change: Partial<TlsConfig> = {}): Promise<TlsConfig> => ({
  ...plainTls,
  identity: identityFromFiles(await ours.issue()),
  ...change,
});

describe("a port with TLS", () => {
  it("accepts every client and records no common name if it does not require a certificate", async () => {
    const tlsPort = await openPort(await server());
    const { cert, key } = await ours.issue({ commonName: "alice" });
    expect((await handshake(tlsPort)).received).toBe("in");
    expect((await handshake(tlsPort, { cert, key })).received).toBe("in");
    expect(tlsPort.accepted.map(({ commonName }) => commonName)).toEqual([undefined, undefined]);
  });

  it("records the client's common name if it requires a certificate", async () => {
    const tlsPort = await openPort(await mutualTls({ signedBy: ours }));
    const { cert, key } = await ours.issue({ commonName: "alice" });
    expect((await handshake(tlsPort, { cert, key })).received).toBe("in");
    const { cert: namelessCert, key: namelessKey } = await ours.issue();
    expect((await handshake(tlsPort, { cert: namelessCert, key: namelessKey })).received).toBe("in");
    expect(tlsPort.accepted.map(({ commonName }) => commonName)).toEqual(["alice", undefined]);
  });

  it("sends the certificate_required alert to a client without a certificate, and logs the rejection", async () => {
    const tlsPort = await openPort(await mutualTls({ signedBy: ours }));
    const { received, error } = await handshake(tlsPort);
    expect([received, error]).toEqual(["", "ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED"]);
    await expect.poll(() => hasWarning(tlsPort, "peer did not return a certificate"), polling).toBe(true);
    expect(hasWarning(tlsPort, "rejected connection on client endpoint")).toBe(true);
    expect(hasWarning(tlsPort, '"remote-addr":"127.0.0.1:')).toBe(true);
  });

  it("trusts an intermediate CA without its root, and a chain that leads to the root", async () => {
    const middle = await ours.intermediate("middle");
    const { cert, key } = await middle.issue({ commonName: "alice" });
    for (const trustedCaFile of [middle.caFile, ours.caFile]) {
      const tlsPort = await openPort(await mutualTls({ signedBy: ours, change: { trustedCaFile } }));
      expect((await handshake(tlsPort, { cert, key })).received).toBe("in");
    }
    const tlsPort = await openPort(await mutualTls({ signedBy: ours, change: { trustedCaFile: middle.caFile } }));
    const direct = await ours.issue();
    expect((await handshake(tlsPort, { cert: direct.cert, key: direct.key })).received).toBe("");
  });

  it("rejects certificates from an intermediate CA whose serial number is revoked", async () => {
    const middle = await ours.intermediate("middle");
    const { cert, key } = await middle.issue();
    const crlFile = ours.write("branch.crl", await ours.revocationList([]));
    const tlsPort = await openPort(await mutualTls({ signedBy: ours, change: { crlFile } }));
    expect((await handshake(tlsPort, { cert, key })).received).toBe("in");
    const serial = new X509Certificate(middle.ca).serialNumber;
    writeFileSync(crlFile, await ours.revocationList([{ cert: "", key: "", certFile: "", keyFile: "", serial }]));
    expect((await handshake(tlsPort, { cert, key })).received).toBe("");
    expect(hasWarning(tlsPort, `certificate serial ${serial.toLowerCase()} revoked`)).toBe(true);
  });

  describe.each(["TLSv1.2", "TLSv1.3"] as const)("with %s", (maxVersion) => {
    it("resumes a session", async () => {
      const tlsPort = await openPort(await server());
      const { received, session } = await handshake(tlsPort, { maxVersion });
      expect(received).toBe("in");
      expect(await handshake(tlsPort, { maxVersion, session })).toMatchObject({ received: "in", isReused: true });
    });

    it("keeps the common name on a resumed session, and rejects the session once the certificate is revoked", async () => {
      const crlFile = ours.write("sessions.crl", await ours.revocationList([]));
      const tlsPort = await openPort(await mutualTls({ signedBy: ours, change: { crlFile } }));
      const middle = await ours.intermediate("middle");
      const branch = {
        cert: "",
        key: "",
        certFile: "",
        keyFile: "",
        serial: new X509Certificate(middle.ca).serialNumber,
      };
      for (const [issuer, revoked] of [
        [ours, undefined],
        [middle, branch],
      ] as const) {
        writeFileSync(crlFile, await ours.revocationList([]));
        const alice = await issuer.issue({ commonName: "alice" });
        const options = { cert: alice.cert, key: alice.key, maxVersion };
        const { session } = await handshake(tlsPort, options);
        expect(await handshake(tlsPort, { ...options, session })).toMatchObject({ received: "in", isReused: true });
        expect(tlsPort.accepted.at(-1)?.commonName).toBe("alice");
        writeFileSync(crlFile, await ours.revocationList([revoked ?? alice]));
        expect((await handshake(tlsPort, { ...options, session })).received).toBe("");
      }
    });

    it("does not resume a session whose certificate has since expired", async () => {
      const tlsPort = await openPort(await mutualTls({ signedBy: ours }));
      const { cert, key } = await ours.issue({ commonName: "alice", validHours: { from: -1, until: 1 } });
      const { session } = await handshake(tlsPort, { cert, key, maxVersion });
      vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 2 * hourMs });
      expect((await handshake(tlsPort, { cert, key, maxVersion, session })).received).toBe("");
      vi.useRealTimers();
      expect(hasWarning(tlsPort, "client certificate: expired")).toBe(true);
    });

    it("does not let a rejected client resume its session", async () => {
      const tlsPort = await openPort(await mutualTls({ signedBy: ours }));
      const { cert, key } = await theirs.issue({ commonName: "mallory" });
      const { received, session } = await handshake(tlsPort, { cert, key, maxVersion });
      expect(received).toBe("");
      expect((await handshake(tlsPort, { cert, key, maxVersion, session })).received).toBe("");
    });

    it("invalidates all sessions when the trusted CAs change", async () => {
      const config = await mutualTls({ signedBy: ours });
      const caFile = ours.write("roots.pem", ours.ca);
      const tlsPort = await openPort({ ...config, trustedCaFile: caFile });
      const { cert, key } = await ours.issue({ commonName: "alice" });
      const { session } = await handshake(tlsPort, { cert, key, maxVersion });
      writeFileSync(caFile, `${ours.ca}${theirs.ca}`);
      const next = await handshake(tlsPort, { cert, key, maxVersion, session });
      expect(next).toMatchObject({ received: "in", isReused: false });
      writeFileSync(caFile, theirs.ca);
      expect((await handshake(tlsPort, { cert, key, maxVersion, session: next.session })).received).toBe("");
    });
  });

  it("presents the new certificate once both of its files have been replaced", async () => {
    const config = await server();
    const tlsPort = await openPort(config);
    if (config.identity?.kind !== "files") throw new Error("expected an identity from files");
    const next = await ours.issue({ commonName: "next" });
    expect((await handshake(tlsPort)).received).toBe("in");
    writeFileSync(config.identity.certFile, next.cert);
    expect((await handshake(tlsPort)).received).toBe("in"); // still uses the old certificate
    writeFileSync(config.identity.keyFile, next.key);
    const socket = connect({ port: tlsPort.port, host: "127.0.0.1", ca: ours.ca });
    await once(socket, "secureConnect");
    expect(socket.getPeerCertificate().subject.CN).toBe("next");
    socket.destroy();
  });
});

describe("versions and ciphers", () => {
  const old = { minVersion: "TLSv1", maxVersion: "TLSv1.1", ciphers: "DEFAULT@SECLEVEL=0" } as const;

  it("exclude TLS 1.1 and weak ciphers by default", async () => {
    const rsa = identityFromFiles(await ours.issue({ algorithm: "RSA" }));
    const tlsPort = await openPort(await server({ identity: rsa }));
    expect((await handshake(tlsPort, old)).error).toBe("ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION");
    for (const ciphers of ["AES128-SHA", "AES256-GCM-SHA384", "ECDHE-RSA-AES128-SHA", "DHE-RSA-AES128-GCM-SHA256"]) {
      const { received, error } = await handshake(tlsPort, { maxVersion: "TLSv1.2", ciphers });
      // OpenSSL 3.2 renamed the prefix of this code.
      expect([received, error]).toEqual(["", expect.stringMatching(/^ERR_SSL_.*_ALERT_HANDSHAKE_FAILURE$/)]);
    }
    for (const ciphers of ["ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-CHACHA20-POLY1305"]) {
      expect((await handshake(tlsPort, { maxVersion: "TLSv1.2", ciphers })).received).toBe("in");
    }
    expect(hasWarning(tlsPort, "unsupported protocol")).toBe(true);
    expect(hasWarning(tlsPort, "no shared cipher")).toBe(true);
  });

  it("follow the configuration", async () => {
    const rsa = identityFromFiles(await ours.issue({ algorithm: "RSA" }));
    const of = (protocol: Partial<TlsConfig["protocol"]>) =>
      server({ identity: rsa, protocol: { ...plainTls.protocol, ...protocol } }).then((config) => openPort(config));
    const only13 = await of({ minVersion: "TLSv1.3" });
    expect((await handshake(only13, { maxVersion: "TLSv1.2" })).received).toBe("");
    expect((await handshake(only13)).received).toBe("in");
    const only12 = await of({ maxVersion: "TLSv1.2" });
    expect((await handshake(only12, { minVersion: "TLSv1.3" })).received).toBe("");
    expect((await handshake(only12)).received).toBe("in");
    const oldSuite = await of({ ciphers: ["AES128-SHA"] });
    expect((await handshake(oldSuite, { maxVersion: "TLSv1.2", ciphers: "AES128-SHA" })).received).toBe("in");
    expect(
      (await handshake(oldSuite, { maxVersion: "TLSv1.2", ciphers: "ECDHE-RSA-AES128-GCM-SHA256" })).received,
    ).toBe("");
    expect((await handshake(oldSuite, { minVersion: "TLSv1.3" })).received).toBe("in"); // as in Go, TLS 1.3 is unaffected
    const new13 = await of({ ciphers: ["TLS_AES_256_GCM_SHA384", "AES128-SHA"] });
    expect((await handshake(new13, { minVersion: "TLSv1.3", ciphers: "TLS_AES_128_GCM_SHA256" })).received).toBe("");
    expect((await handshake(new13, { minVersion: "TLSv1.3" })).received).toBe("in");
  });
});

describe("a slow or misbehaving client", () => {
  it("is disconnected when its handshake times out, even if it keeps sending bytes", async () => {
    const tlsPort = await openPort(await server(), 300);
    using _ = useStallFreeClock();
    const silent = connectTcp(tlsPort.port, "127.0.0.1");
    const dripping = connectTcp(tlsPort.port, "127.0.0.1");
    const hello = Buffer.concat([Buffer.of(22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3), Buffer.alloc(400)]);
    let at = 0;
    const drip = setInterval(() => dripping.write(hello.subarray(at, (at += 1))), 20);
    const closed = [silent, dripping].map((socket) => {
      socket.on("error", () => undefined);
      return new Promise((resolve) => void socket.resume().once("close", resolve));
    });
    await Promise.all(closed);
    clearInterval(drip);
    expect(at).toBeGreaterThan(3);
    expect(at).toBeLessThan(400);
    expect(hasWarning(tlsPort, "timed out")).toBe(true);
    expect(tlsPort.accepted).toEqual([]);
  });

  it("is not subject to the handshake timeout once it is accepted", async () => {
    const lines: string[] = [];
    const { admission } = await openTestTls(await server(), logTo(lines));
    if (admission === undefined) throw new Error("there is no certificate");
    const accepted: SecuredConnection[] = [];
    const acceptor = new TlsAcceptor({
      admission,
      protocols: [],
      endpoint: "client",
      refusalLog: new RefusalLog(logTo(lines)),
      handshakeTimeoutMs: hourMs,
      onSecured: (secured) => accepted.push(secured),
    });
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    const port = createServer((socket) => acceptor.accept(socket));
    await new Promise<void>((resolve) => void port.listen(0, "127.0.0.1", resolve));
    const socket = connect({ port: (port.address() as { port: number }).port, host: "127.0.0.1", ca: ours.ca });
    await once(socket, "secureConnect");
    await expect.poll(() => accepted, polling).toHaveLength(1);
    vi.advanceTimersByTime(2 * hourMs);
    accepted[0]?.socket.write("still here");
    const [chunk] = (await once(socket, "data")) as [Buffer];
    expect(chunk.toString()).toBe("still here");
    socket.destroy();
    await new Promise((resolve) => void port.close(resolve));
  });

  it("is disconnected if it sends garbage, without affecting other clients", async () => {
    const tlsPort = await openPort(await server());
    for (const bytes of [
      Buffer.of(22, 3, 1, 255, 255, 1, 2, 3),
      Buffer.alloc(100, 22),
      Buffer.from("GET / HTTP/1.1\r\n\r\n"),
    ]) {
      const socket = connectTcp(tlsPort.port, "127.0.0.1");
      socket.on("error", () => undefined);
      const closed = new Promise((resolve) => void socket.resume().once("close", resolve));
      socket.end(bytes);
      await closed;
    }
    expect((await handshake(tlsPort)).received).toBe("in");
  });

  it("cannot flood the log", async () => {
    const tlsPort = await openPort(await mutualTls({ signedBy: ours }));
    for (let count = 0; count < 30; count += 1) await handshake(tlsPort);
    expect(tlsPort.lines.filter((line) => line.includes('"level":"warn"'))).toHaveLength(1);
  });

  it("causes no warning if it only connects and closes, like a TCP probe", async () => {
    const tlsPort = await openPort(await server());
    const socket = connectTcp(tlsPort.port, "127.0.0.1");
    await once(socket, "connect");
    socket.end();
    await expect
      .poll(() => tlsPort.lines.some((line) => line.includes("the client closed the connection")), polling)
      .toBe(true);
    expect(tlsPort.lines.filter((line) => line.includes('"level":"warn"'))).toEqual([]);
  });
});

describe("the log of rejected connections", () => {
  it("writes one line per host and reason in each window, up to a total limit", () => {
    const lines: string[] = [];
    let nowMs = 0;
    const complaints = new RefusalLog(logTo(lines), () => nowMs);
    for (let count = 0; count < 5; count += 1) complaints.warn("no", `10.0.0.1:${count}`, "expired");
    complaints.warn("no", "10.0.0.1:9", "revoked");
    expect(lines).toHaveLength(2);
    for (let host = 0; host < 100; host += 1) complaints.warn("no", `10.0.1.${host}:1`, "expired");
    expect(lines).toHaveLength(10);
    nowMs = 10_000;
    complaints.warn("no", "10.0.0.1:1", "expired");
    complaints.warn("no", "10.0.0.2:1", "expired");
    expect(lines).toHaveLength(12);
    expect(JSON.parse(lines[10] ?? "")).toMatchObject({ "remote-addr": "10.0.0.1:1", "lines-left-out-before": 92 });
    expect(lines[11]).not.toContain("left-out");
  });
});

it("reports an expired certificate only if a trusted CA has signed it", async () => {
  const tlsPort = await openPort(await mutualTls({ signedBy: ours }));
  const reported: string[] = [];
  tlsPort.admission.onExpired = ({ subject }) => reported.push(subject);
  const [namesake, validHours] = [await TestCa.create("ours"), { from: -2, until: -1 }];
  const issuers = {
    direct: ours,
    indirect: await ours.intermediate("below"),
    foreign: theirs,
    "foreign-indirect": await theirs.intermediate("ours"),
    namesake,
  };
  for (const [commonName, ca] of Object.entries(issuers))
    await handshake(tlsPort, await ca.issue({ commonName, validHours }));
  await handshake(tlsPort, await ours.issue({ commonName: "early", validHours: { from: 1, until: 2 } }));
  namesake.remove();
  expect(reported).toEqual(["CN=direct", "CN=indirect"]);
});
