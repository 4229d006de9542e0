/** Runs litecd and a real etcd with the same certificates and flags, and checks that both accept and reject the same clients. */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { get } from "node:https";
import { connect as connectTcp } from "node:net";
import { join } from "node:path";
import { type ConnectionOptions, connect } from "node:tls";
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { type IssuedCertificate, loopbackNames, TestCa } from "../../support/certificates.js";
import { onClusterTargets } from "../../support/cluster-targets.js";
import { litectl, Member } from "../../support/member.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { writeStdin } from "../../support/write-stdin.js";

/** Certificate options of a client that is allowed to connect. */
const allowedClient = { commonName: "friend", names: [...loopbackNames, "DNS:friend.example"] };

onClusterTargets("TLS for clients", ({ program, flags, name: target }) => {
  let ours: TestCa;
  let theirs: TestCa;
  let server: IssuedCertificate;
  let good: IssuedCertificate;
  let revoked: IssuedCertificate;
  let member: Member;

  beforeAll(async () => {
    ours = await TestCa.create("ours");
    theirs = await TestCa.create("theirs");
    server = await ours.issue({ algorithm: "RSA" });
    good = await ours.issue(allowedClient);
    revoked = await ours.issue(allowedClient);
    const crlFile = ours.write("clients.crl", await ours.revocationList([revoked]));
    const tls = [
      `--cert-file=${server.certFile}`,
      `--key-file=${server.keyFile}`,
      `--trusted-ca-file=${ours.caFile}`,
      "--client-cert-auth",
      `--client-crl-file=${crlFile}`,
      "--client-cert-allowed-hostname=friend.example",
    ];
    member = await Member.create(program, [...flags, ...tls], "https");
    await member.start();
  });

  afterAll(async () => {
    await member.dispose();
    ours.remove();
    theirs.remove();
  });

  const port = (): number => Number(member.endpoint.split(":")[1]);

  /** Requests /version with this certificate. Resolves to "in" on success, or to "out:" and the error code. */
  function requestVersion(
    certificate: IssuedCertificate | undefined,
    options: ConnectionOptions = {},
  ): Promise<string> {
    const { cert, key } = certificate ?? {};
    const shown = cert === undefined || key === undefined ? {} : { cert, key };
    const where = { host: "127.0.0.1", port: port(), path: "/version", agent: false, ca: ours.ca };
    return new Promise((resolve) => {
      const request = get({ ...where, ...shown, ...options }, (response) => {
        response.setEncoding("utf8").on("data", (text: string) => resolve(text.includes("etcdserver") ? "in" : text));
      });
      request.on("error", (error: NodeJS.ErrnoException) => resolve(`out: ${error.code ?? error.message}`));
    });
  }

  it("accepts an allowed client over TLS 1.2 and 1.3, and over HTTP/1 and HTTP/2", async () => {
    expect(await requestVersion(good)).toBe("in");
    expect(await requestVersion(good, { maxVersion: "TLSv1.2" })).toBe("in");
    const { cert, key } = good;
    const session = connectHttp2(`https://127.0.0.1:${port()}`, { ca: ours.ca, cert, key });
    const body = await new Promise<string>((resolve, reject) => {
      session.on("error", reject);
      session.request({ ":path": "/version" }).setEncoding("utf8").on("data", resolve).on("error", reject);
    });
    session.close();
    expect(body).toContain("etcdserver");
  });

  it.each<[string, () => Promise<IssuedCertificate | undefined>, ConnectionOptions?]>([
    ["no certificate", async () => undefined],
    ["a certificate from another CA", () => theirs.issue(allowedClient)],
    ["an expired certificate", () => ours.issue({ ...allowedClient, validHours: { from: -3, until: -1 } })],
    ["a certificate that is not yet valid", () => ours.issue({ ...allowedClient, validHours: { from: 1, until: 3 } })],
    ["a server-only certificate", () => ours.issue({ ...allowedClient, usages: ["server"] })],
    ["a host name that is not allowed", () => ours.issue({ commonName: "friend.example", names: ["DNS:foe.example"] })],
    ["a revoked certificate", async () => revoked],
    ["TLS 1.1", async () => good, { minVersion: "TLSv1", maxVersion: "TLSv1.1", ciphers: "DEFAULT@SECLEVEL=0" }],
    ["a weak cipher", async () => good, { maxVersion: "TLSv1.2", ciphers: "DHE-RSA-AES128-SHA" }],
  ])("rejects a client with %s", async (_what, certificate, options = {}) => {
    expect(await requestVersion(await certificate(), options)).toMatch(/^out: (ERR_SSL|ECONNRESET|EPIPE|EPROTO)/);
  });

  it.runIf(target === "litecd")("rejects a cipher without forward secrecy, unlike etcd 3.5", async () => {
    const options = { maxVersion: "TLSv1.2", ciphers: "AES128-GCM-SHA256" } as const;
    expect(await requestVersion(good, options)).toMatch(/^out: (ERR_SSL|EPROTO)/);
  });

  it("rejects a certificate without its key, and one from another CA with the same name", async () => {
    const { cert } = good;
    const { key } = await ours.issue(allowedClient);
    expect(() => connect({ host: "127.0.0.1", port: port(), cert, key })).toThrow("key values mismatch");
    // Any CA can use the same name.
    const impostor = await TestCa.create("ours");
    expect(await requestVersion(await impostor.issue(allowedClient))).toMatch(/^out/);
    impostor.remove();
  });

  it("closes plaintext connections", async () => {
    for (const bytes of ["GET /version HTTP/1.1\r\nHost: x\r\n\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "\0\0\0\0"]) {
      const socket = connectTcp(port(), "127.0.0.1");
      let body = "";
      socket.on("error", () => undefined).on("data", (chunk: Buffer) => (body += chunk.toString()));
      socket.end(bytes);
      await new Promise((resolve) => void socket.once("close", resolve));
      expect(body).not.toContain("etcdserver");
    }
  });

  it("serves etcdctl and litectl with a client certificate, and rejects them without one", async () => {
    const certificates = ["--cacert", ours.caFile, "--cert", good.certFile, "--key", good.keyFile];
    const endpoint = ["--endpoints", `https://${member.endpoint}`];
    const programs: [string, string[]][] = [
      [join(realEtcdDirectory, "etcdctl"), []],
      [litectl.command, [...litectl.args]],
    ];
    for (const [command, baseArgs] of programs) {
      const run = (...args: string[]): Promise<string> => execute(command, [...baseArgs, ...endpoint, ...args]);
      expect(await run(...certificates, "put", "tls", "1")).toBe("OK\n");
      expect(await run(...certificates, "get", "tls")).toBe("tls\n1\n");
      const anonymous = await run("--cacert", ours.caFile, "--command-timeout", "500ms", "get", "tls");
      expect(anonymous).toMatch(/^1 [^]*Error: context deadline exceeded/);
    }
  });

  it("completes a handshake with openssl s_client", async () => {
    const baseArgs = [
      "s_client",
      "-connect",
      member.endpoint,
      "-CAfile",
      ours.caFile,
      "-verify_return_error",
      "-brief",
    ];
    const { certFile, keyFile } = good;
    const output = await execute("openssl", [...baseArgs, "-cert", certFile, "-key", keyFile, "-alpn", "h2"], "Q\n");
    expect(output).toContain("Protocol version: TLSv1.3");
    expect(output).toContain("Verification: OK");
  });

  it("presents a rotated certificate to new connections and keeps existing connections open", async () => {
    const { cert, key } = good;
    const before = connectHttp2(`https://127.0.0.1:${port()}`, { ca: ours.ca, cert, key });
    before.on("error", () => undefined);
    await new Promise((resolve) => void before.once("connect", resolve));
    const next = await ours.issue({ commonName: "next", algorithm: "RSA" });
    writeFileSync(server.certFile, next.cert);
    writeFileSync(server.keyFile, next.key);
    const shown = () =>
      new Promise<string>((resolve, reject) => {
        const socket = connect({ host: "127.0.0.1", port: port(), ca: ours.ca, cert, key }, () => {
          resolve(String(socket.getPeerCertificate().subject.CN));
          socket.destroy();
        });
        socket.on("error", reject);
      });
    await vi.waitFor(async () => expect(await shown()).toBe("next"), { timeout: 15_000 });
    // Read the response to its end. A stream that is left open would fail when the server stops.
    const status = await new Promise((resolve, reject) => {
      let responseStatus: number | undefined;
      before
        .request({ ":path": "/health" })
        .on("response", (headers) => (responseStatus = headers[":status"]))
        .on("end", () => resolve(responseStatus))
        .on("error", reject)
        .resume();
    });
    expect(status).toBe(200);
    await new Promise<void>((resolve) => before.close(resolve));
  });

  it.runIf(target === "litecd")("logs the address of each rejected client and the reason", () => {
    for (const reason of [
      "signed by unknown authority",
      "client certificate: expired",
      "not valid for client authentication",
    ]) {
      expect(member.log).toContain(reason);
    }
    expect(member.log).toMatch(/"msg":"rejected connection on client endpoint","remote-addr":"127\.0\.0\.1:\d+"/);
  });
});

/** Runs a program and returns its output, or its exit code and stderr if it fails. */
function execute(command: string, args: readonly string[], input = ""): Promise<string> {
  return new Promise((resolve) => {
    const child = execFile(command, args, { env: { PATH: process.env["PATH"] } }, (error, stdout, stderr) => {
      const output = command === "openssl" ? `${stdout}${stderr}` : stdout;
      resolve(error === null ? output : `${error.code} ${stderr}`);
    });
    writeStdin(child, input);
  });
}
