/** Tests when litectl uses TLS, which files it accepts, and its errors for invalid files and certificates, compared with etcdctl. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFile, rename } from "node:fs/promises";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { isStandalone, Member } from "../../support/member.js";
import { startGrpcStub } from "../../support/network/grpc-stub.js";
import { startTlsProxy } from "../../support/network/tls-proxy.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { type Captured, litectl } from "../captured.js";
import { etcdctl, withoutLogs } from "../etcdctl.js";
import { serverTargets } from "../servers.js";

let trustedCa: TestCa;
let untrustedCa: TestCa;
let bundled: Bundled;
let server: IssuedCertificate;
let client: IssuedCertificate;
/** Values for the `{name}` placeholders in the command lines below. */
const placeholders = new Map<string, string>();

beforeAll(async () => {
  [trustedCa, untrustedCa, bundled] = await Promise.all([
    TestCa.create("house CA"),
    TestCa.create("another CA"),
    bundledLitectl(),
  ]);
  [server, client] = await Promise.all([
    trustedCa.issue({ commonName: "server" }),
    trustedCa.issue({ commonName: "alice" }),
  ]);
  const damaged = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";
  const files = {
    ca: trustedCa.caFile,
    wrongCa: untrustedCa.caFile,
    cert: client.certFile,
    key: client.keyFile,
    otherKey: (await trustedCa.issue()).keyFile,
    rsaKey: (await trustedCa.issue({ algorithm: "RSA" })).keyFile,
    both: trustedCa.write("both.pem", client.key + client.cert),
    garbage: trustedCa.write("garbage.pem", "no certificate"),
    damaged: trustedCa.write("damaged.pem", damaged),
    brokenKey: trustedCa.write("broken.key", "-----BEGIN PRIVATE KEY-----\nMIGH\n-----END PRIVATE KEY-----\n"),
    request: trustedCa.write("request.pem", damaged.replaceAll("CERTIFICATE", "CERTIFICATE REQUEST")),
    directory: trustedCa.directory,
  };
  for (const [name, file] of Object.entries(files)) placeholders.set(name, file);
});
afterAll(async () => {
  trustedCa.remove();
  untrustedCa.remove();
  await bundled[Symbol.asyncDispose]();
});

function toArgs(line: string): readonly string[] {
  const filled = line.replaceAll(/\{(\w+)\}/g, (whole, name: string) => placeholders.get(name) ?? whole);
  return filled
    .split(" ")
    .filter((word) => word !== "")
    .map((word) => (word === "''" ? "" : word));
}

/** Returns the cause of a deadline error from the JSON log line on stderr. */
function loggedCause({ stderr }: Captured): string {
  const [line = "{}"] = stderr.split("\n").filter((one) => one.startsWith("{"));
  return String((JSON.parse(line) as { error?: string }).error);
}

/**
 * Runs a command whose certificate is rejected. litectl retries until the deadline, so try a short timeout first, then a longer one in case
 * the machine is busy.
 */
async function runRejected(argv: readonly string[]): Promise<Captured> {
  const soon = await litectl([...argv, "--command-timeout", "2s"]);
  return /client certificate/.test(loggedCause(soon)) ? soon : litectl([...argv, "--command-timeout", "10s"]);
}

/** Long enough for a command to start, connect and get a response on a busy machine. */
const pollOptions = { timeout: 30_000 };

const deadline: Captured = { exitCode: 1, stdout: "", stderr: "Error: context deadline exceeded\n" };
const found: Captured = { exitCode: 0, stdout: "k\nv\n", stderr: "" };

const terminal = { isTTY: process.stderr.isTTY, TERM: process.env["TERM"] };
afterEach(() => {
  process.stderr.isTTY = terminal.isTTY;
  if (terminal.TERM === undefined) delete process.env["TERM"];
  else process.env["TERM"] = terminal.TERM;
});
function fakeTerminal(): void {
  process.stderr.isTTY = true;
  process.env["TERM"] = "xterm";
}

/** Replaces the system's root CAs with one unrelated CA, which loads faster than the usual hundred. */
const systemCaEnv = (): Readonly<Record<string, string>> => ({ SSL_CERT_FILE: untrustedCa.caFile });

type Mode = "plain" | "tls" | "mutual";
const schemes = ["", "http://", "https://"];
const flagSets = {
  "": "",
  skip: "--insecure-skip-tls-verify",
  "skip, no insecure transport": "--insecure-skip-tls-verify --insecure-transport=false",
  "no insecure transport": "--insecure-transport=false",
  ca: "--cacert {ca}",
  "wrong ca": "--cacert {wrongCa}",
  "ca, cert": "--cacert {ca} --cert {cert} --key {key}",
  "skip, cert": "--insecure-skip-tls-verify --cert {both} --key {both}",
};
type FlagSet = keyof typeof flagSets;

/** Returns whether etcdctl would get a response. Reimplements etcdctl's rules for comparison. */
function isServed(mode: Mode, scheme: string, set: FlagSet): boolean {
  const asks = /ca|cert|no insecure transport/.test(set);
  const secure = scheme === "https://" || (scheme === "" && asks);
  if (!secure || mode === "plain") return !secure && mode === "plain";
  const trusts = set.startsWith("skip") || set === "ca" || set === "ca, cert";
  return trusts && (mode === "tls" || set.endsWith("cert"));
}

describe.each(serverTargets)("with $name", ({ name, program }) => {
  describe("plaintext, TLS and mutual TLS servers", () => {
    const members = new Map<Mode, Member>();
    let revocations: string;
    const endpoint = (mode: Mode): string => members.get(mode)?.endpoint ?? "";

    beforeAll(async () => {
      revocations = trustedCa.write(`${name}.crl`, await trustedCa.revocationList([]));
      const tls = [`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`];
      const mutual = [
        ...tls,
        `--trusted-ca-file=${trustedCa.caFile}`,
        "--client-cert-auth",
        `--client-crl-file=${revocations}`,
      ];
      members.set("plain", await Member.create(program, ["--unsafe-no-fsync"]));
      members.set("tls", await Member.create(program, ["--unsafe-no-fsync", ...tls], "https"));
      members.set("mutual", await Member.create(program, ["--unsafe-no-fsync", ...mutual], "https"));
      await Promise.all(Array.from(members.values(), (member) => member.start()));
      for (const mode of members.keys()) {
        const scheme = mode === "plain" ? "http://" : "https://";
        const line = `put k v --endpoints ${scheme}${endpoint(mode)} ${flagSets["ca, cert"]}`;
        expect(await litectl(toArgs(line))).toMatchObject({ exitCode: 0, stderr: "" });
      }
    });
    afterAll(async () => {
      await Promise.all(Array.from(members.values(), (member) => member.dispose()));
    });

    const rows = (["plain", "tls", "mutual"] as const).flatMap((mode) =>
      schemes.flatMap((scheme) =>
        (Object.keys(flagSets) as FlagSet[]).map((set) => ({ mode, scheme, set, served: isServed(mode, scheme, set) })),
      ),
    );
    type Row = (typeof rows)[number];
    /** litectl waits for a plaintext server until the deadline, since it may restart with TLS. One such slow case is enough. */
    const costly = ({ mode, scheme, set }: Row): boolean =>
      mode === "plain" && !isServed(mode, scheme, set) && !(scheme === "https://" && set === "");
    const commandLine = ({ mode, scheme, set, served }: Row): string =>
      `get k --endpoints ${scheme}${endpoint(mode)} --command-timeout ${served ? "10s" : "500ms"} ${flagSets[set]}`;

    it("uses TLS when etcdctl does, for every scheme and set of flags", async () => {
      for (const row of rows.filter((one) => !costly(one))) {
        const expected = row.served ? found : deadline;
        expect(withoutLogs(await litectl(toArgs(commandLine(row)), systemCaEnv())), JSON.stringify(row)).toEqual(
          expected,
        );
      }
    });

    it.skipIf(name !== "etcd")("the real etcdctl follows the same rules", async () => {
      const waiting = rows.filter((row) => !(row.mode === "plain" && costly(row)));
      const work = async (): Promise<void> => {
        for (let row = waiting.pop(); row !== undefined; row = waiting.pop()) {
          // With https://, etcdctl ignores this flag if it is the only TLS flag, and verifies the certificate.
          const ignored = row.scheme === "https://" && row.set === "skip";
          const expected = row.served && !ignored ? found : deadline;
          const line = commandLine(ignored ? { ...row, served: false } : row);
          expect(withoutLogs(await etcdctl(toArgs(line), { env: systemCaEnv() })), JSON.stringify(row)).toEqual(
            expected,
          );
        }
      };
      await Promise.all(Array.from({ length: 12 }, work));
    });

    it("reads the file paths from the environment", async () => {
      const env = { ETCDCTL_CACERT: trustedCa.caFile, ETCDCTL_CERT: client.certFile, ETCDCTL_KEY: client.keyFile };
      expect(await litectl(["get", "k"], { ...env, ETCDCTL_ENDPOINTS: endpoint("mutual") })).toEqual(found);
      const skip = { ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true", ETCDCTL_INSECURE_TRANSPORT: "false" };
      expect(await litectl(["get", "k"], { ...skip, ETCDCTL_ENDPOINTS: endpoint("tls") })).toEqual(found);
    });

    it("trusts the system's root CAs by default", async () => {
      const argv = ["get", "k", "--endpoints", `https://${endpoint("tls")}`, "--command-timeout", "10s"];
      const empty = trustedCa.write("empty.pem", "");
      for (const env of [
        { SSL_CERT_FILE: trustedCa.caFile },
        { SSL_CERT_FILE: empty, SSL_CERT_DIR: trustedCa.directory },
      ]) {
        expect(await litectl(argv, env)).toEqual(found);
        if (name === "etcd") expect(await etcdctl(argv, { env })).toEqual(found);
      }
    });

    it("reports which client certificate the server rejects, and why", async () => {
      const refused = {
        expired: await trustedCa.issue({ commonName: "late", validHours: { from: -48, until: -24 } }),
        unripe: await trustedCa.issue({ commonName: "early", validHours: { from: 24, until: 48 } }),
        misused: await trustedCa.issue({ commonName: "server only", usages: ["server"] }),
        foreign: await untrustedCa.issue({ commonName: "mallory" }),
      };
      const reasons = {
        expired: "expired",
        unripe: "not valid yet",
        misused: "not accept",
        foreign: "not trust the issuer",
      };
      for (const [kind, { certFile, keyFile }] of Object.entries(refused)) {
        const line = `get k --endpoints https://${endpoint("mutual")} --cacert {ca}`;
        const result = await runRejected([...toArgs(line), "--cert", certFile, "--key", keyFile]);
        expect(withoutLogs(result), kind).toEqual(deadline);
        const cause = loggedCause(result);
        expect(cause, kind).toContain(`the client certificate ${certFile} (CN=`);
        // If the server closes the connection without an alert, the client can only check the dates.
        if (!cause.includes("closed the connection") || kind === "expired" || kind === "unripe")
          expect(cause).toContain(reasons[kind as keyof typeof reasons]);
      }
      const bare = `get k --endpoints https://${endpoint("mutual")} --cacert {ca}`;
      expect(loggedCause(await runRejected(toArgs(bare)))).toMatch(
        isStandalone && name === "litecd"
          ? /closed the connection after the handshake: it may require a client certificate/
          : /the server requires a client certificate \[/,
      );
    });

    it("a watch continues after its revoked certificate is replaced", async () => {
      const [old, renewed] = await Promise.all([
        trustedCa.issue({ commonName: "old" }),
        trustedCa.issue({ commonName: "new" }),
      ]);
      const files = { cert: trustedCa.write("watch.crt", old.cert), key: trustedCa.write("watch.key", old.key) };
      const connection = toArgs(`--endpoints https://${endpoint("mutual")} --cacert {ca}`);
      const watch = spawn(bundled.litectl, ["watch", "k", ...connection, "--cert", files.cert, "--key", files.key], {
        env: { PATH: process.env["PATH"] },
      });
      const printed = { stdout: "", stderr: "" };
      for (const stream of ["stdout", "stderr"] as const) {
        watch[stream].on("data", (chunk: Buffer) => void (printed[stream] += chunk.toString()));
      }
      const putting = (value: string, { certFile, keyFile }: IssuedCertificate): string[] => [
        "put",
        "k",
        value,
        ...connection,
        "--cert",
        certFile,
        "--key",
        keyFile,
      ];
      const put = (value: string, by: IssuedCertificate) => litectl([...putting(value, by), "--command-timeout", "2s"]);
      try {
        // A watch prints nothing when it is ready, so put keys until it reports one.
        await expect.poll(async () => (await put("first", old), printed.stdout), pollOptions).toContain("first");
        await copyFile(renewed.certFile, `${files.cert}.new`);
        await copyFile(renewed.keyFile, `${files.key}.new`);
        await rename(`${files.cert}.new`, files.cert);
        await rename(`${files.key}.new`, files.key);
        trustedCa.write(`${name}.crl`, await trustedCa.revocationList([old]));
        const member = members.get("mutual");
        await member?.stop();
        await member?.start();
        const revoked = /client certificate \S+ \(CN=old, .*revoked/;
        const late = await runRejected(putting("never", old));
        expect(withoutLogs(late)).toEqual(deadline);
        expect(loggedCause(late)).toMatch(/client certificate \S+ \(CN=old, /);
        // A connection that closes early may give a different reason, so retry.
        await expect.poll(async () => loggedCause(await put("never", old)), pollOptions).toMatch(revoked);
        await expect.poll(async () => (await put("second", renewed), printed.stdout), pollOptions).toContain("second");
        expect(printed.stdout).not.toContain("never");
        expect(watch.exitCode).toBeNull();
      } finally {
        watch.kill("SIGKILL");
        await once(watch, "exit");
      }
      expect(printed.stderr).toBe("");
      trustedCa.write(`${name}.crl`, await trustedCa.revocationList([]));
    });
  });
});

describe("an invalid TLS file fails the command before any request", () => {
  const nowhere = "get k --endpoints 127.0.0.1:1 --command-timeout 300ms";
  const gone = "no such file or directory";
  const rows: readonly (readonly [flags: string, error: string, advice: string])[] = [
    ["--cacert ''", "empty string is passed to --cacert option", "help get"],
    ["--cert=", "empty string is passed to --cert option", "help get"],
    ["--key '' --cert {cert}", "empty string is passed to --key option", "help get"],
    ["--cert {cert}", "KeyFile and CertFile must both be present[key: , cert: {cert}]", "help get"],
    ["--key {key}", "KeyFile and CertFile must both be present[key: {key}, cert: ]", "help get"],
    ["--cacert {directory}/gone", `open {directory}/gone: ${gone}`, "--cacert (or ETCDCTL_CACERT) must be the path"],
    ["--cert {directory}/gone --key {key}", `open {directory}/gone: ${gone}`, "--cert (or ETCDCTL_CERT)"],
    ["--cert {cert} --key {directory}/gone", `open {directory}/gone: ${gone}`, "--key (or ETCDCTL_KEY)"],
    ["--insecure-skip-tls-verify --cacert {directory}/gone", `open {directory}/gone: ${gone}`, "--cacert"],
    ["--cacert {directory}", "read {directory}: is a directory", "--cacert (or ETCDCTL_CACERT)"],
    ["--cacert {key}", "x509: malformed tbs certificate", '--cacert {key} contains a "PRIVATE KEY" block'],
    ["--cacert {damaged}", "x509: malformed certificate", '--cacert {damaged} contains a "CERTIFICATE" block'],
    ["--cert {damaged} --key {key}", "x509: malformed certificate", "The certificate in --cert {damaged} is malformed"],
    [
      "--cert {garbage} --key {key}",
      "tls: failed to find any PEM data in certificate input",
      "--cert {garbage} contains no PEM certificate",
    ],
    [
      "--cert {cert} --key {garbage}",
      "tls: failed to find any PEM data in key input",
      "--key {garbage} contains no PEM private key",
    ],
    ["--cert {cert} --key {brokenKey}", "tls: failed to parse private key", "--key {brokenKey} is malformed"],
    [
      "--cert {cert} --key {cert}",
      "tls: found a certificate rather than a key in the PEM for the private key",
      "--key {cert} contains no PEM private key",
    ],
    [
      "--cert {key} --key {cert}",
      "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched",
      "--cert {key} contains no PEM certificate",
    ],
    [
      "--cert {request} --key {key}",
      'tls: failed to find "CERTIFICATE" PEM block in certificate input after skipping PEM blocks of the following types: [CERTIFICATE REQUEST]',
      "--cert {request} contains no PEM certificate",
    ],
    [
      "--cert {cert} --key {request}",
      'tls: failed to find PEM block with type ending in "PRIVATE KEY" in key input after skipping PEM blocks of the following types: [CERTIFICATE REQUEST]',
      "--key {request} contains no PEM private key",
    ],
    [
      "--cert {cert} --key {otherKey}",
      "tls: private key does not match public key",
      "--key {otherKey} does not match the certificate in --cert {cert}.",
    ],
    [
      "--cert {cert} --key {rsaKey}",
      "tls: private key type does not match public key type",
      "--key {rsaKey} does not match",
    ],
  ];

  it.each(rows)("%s", async (flags, error, advice) => {
    const argv = toArgs(`${nowhere} ${flags}`);
    const expected = { exitCode: 128, stdout: "", stderr: `Error: ${toArgs(error).join(" ")}\n` };
    expect(await litectl(argv)).toEqual(expected);
    expect(withoutLogs(await etcdctl(argv))).toEqual(expected);
    fakeTerminal();
    expect((await litectl(argv)).stderr).toContain(toArgs(advice).join(" "));
  });

  it("a CA file without certificates is reported on first use, as a deadline error like etcdctl's", async () => {
    const result = await litectl(toArgs(`${nowhere} --cacert {garbage}`));
    expect(withoutLogs(result)).toEqual(deadline);
    expect(loggedCause(result)).toContain(`--cacert (${placeholders.get("garbage")}) holds no certificate in PEM`);
  });
});

describe("a rejected server certificate is reported with the reason and a hint", () => {
  const rows: readonly (readonly [
    what: string,
    make: () => Promise<IssuedCertificate>,
    cause: RegExp,
    advice: RegExp,
  ])[] = [
    [
      "expired",
      () => trustedCa.issue({ commonName: "old", validHours: { from: -48, until: -24 } }),
      /server's certificate \(CN=old, .*has expired/,
      /needs a new certificate/,
    ],
    [
      "not valid yet",
      () => trustedCa.issue({ commonName: "new", validHours: { from: 24, until: 48 } }),
      /server's certificate \(CN=new, .*is not valid yet/,
      /Check the clocks/,
    ],
    [
      "issued for another name",
      () => trustedCa.issue({ names: ["DNS:db.example"] }),
      /is not valid for 127\.0\.0\.1, only for DNS:db\.example \[/,
      /In --endpoints, use a name that the certificate is valid for/,
    ],
    [
      "issued for a client",
      () => trustedCa.issue({ commonName: "worker", usages: ["client"] }),
      /server's certificate \(CN=worker, .*is not a server certificate/,
      /needs a new certificate/,
    ],
    [
      "issued by an untrusted CA",
      () => untrustedCa.issue({ commonName: "mallory" }),
      /server's certificate \(CN=mallory, issued by CN=another CA, .*was not issued by a CA in --cacert \(.*ca\.crt\)/,
      /Set the trusted CA with --cacert FILE \(ETCDCTL_CACERT\)/,
    ],
    [
      "issued by a different CA with the same name",
      async () => {
        const again = await TestCa.create("house CA");
        const issued = await again.issue({ commonName: "impostor" });
        again.remove();
        return issued;
      },
      /server's certificate \(CN=impostor, .*was not (?:signed with the key of|issued by a CA in) --cacert \(/,
      /--cacert FILE/,
    ],
  ];
  it.each(rows)("%s", async (_, make, cause, advice) => {
    const { cert, key } = await make();
    await using stub = await startGrpcStub({ tls: { cert, key } });
    // A rejected certificate is not retried, so the command does not wait for its timeout.
    const argv = [...toArgs("get k --cacert {ca} --command-timeout 1h"), "--endpoints", stub.endpoint];
    const result = await litectl(argv);
    expect(withoutLogs(result)).toEqual(deadline);
    expect(loggedCause(result)).toMatch(cause);
    fakeTerminal();
    const { stderr } = await litectl(argv);
    expect(stderr).toMatch(cause);
    expect(stderr).toMatch(advice);
    expect(stderr).not.toContain("tls.");
  });

  it.each([
    ["https://", false, /does not use TLS/, /Use http:\/\/ in the endpoint/],
    ["http://", true, /the server uses TLS/, /Add https:\/\/ to the endpoint|prefix the endpoint with https:\/\//],
  ])("%s is used for a server that expects the other scheme", async (scheme, tls, cause, advice) => {
    const { cert, key } = server;
    await using stub = await startGrpcStub(tls ? { tls: { cert, key } } : {});
    const argv = ["get", "k", "--command-timeout", "5s", "--endpoints", stub.endpoint.replace(/^https?:\/\//, scheme)];
    const result = await litectl(argv);
    expect(withoutLogs(result)).toEqual(deadline);
    expect(loggedCause(result)).toMatch(cause);
    fakeTerminal();
    expect((await litectl(argv)).stderr).toMatch(advice);
  });
});

it("a watch survives an expired server certificate, and logs on stderr why it is waiting", async () => {
  await using etcd = await startTestServer();
  await using plain = createClient({ endpoints: etcd.endpoint });
  const good = { cert: server.cert, key: server.key, ca: trustedCa.ca };
  await using front = await startTlsProxy(`http://${etcd.endpoint}`, good);
  const flags = ["--cacert", trustedCa.caFile, "--cert", client.certFile, "--key", client.keyFile];
  const watch = spawn(bundled.litectl, ["watch", "k", "--endpoints", front.endpoint, ...flags]);
  let [stdout, stderr] = ["", ""];
  watch.stdout.on("data", (text) => void (stdout += text));
  watch.stderr.on("data", (text) => void (stderr += text));
  await expect
    .poll(async () => {
      await plain.put("k", "before");
      return stdout;
    }, pollOptions)
    .toContain("before");
  expect(stderr).toBe("");
  const { cert, key } = await trustedCa.issue({ validHours: { from: -48, until: -24 } });
  front.present({ ...good, cert, key });
  await expect.poll(() => stderr, pollOptions).toMatch(/^\{"level":"warn",.*"error":".*has expired.*\}\n/);
  await plain.put("k", "after");
  front.present(good);
  await expect.poll(() => stdout, pollOptions).toContain("after");
  watch.kill();
  await once(watch, "close");
  expect(stderr.split("\n")).toHaveLength(2);
});
