/**
 * litecd trusts exactly the certificates that Go trusts. Each case runs against the SDK, a server's listener and peer connections, and
 * against the real etcdctl and etcd.
 */
import { X509Certificate } from "node:crypto";
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from "node:net";
import { connect, createServer as createSecureServer, type TLSSocket } from "node:tls";
import type * as X509 from "@peculiar/x509";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { checkPurpose } from "../../src/certificates/key-usage-check.js";
import { createClient } from "../../src/client/index.js";
import type { SecuredConnection } from "../../src/serving/listen/multiplexed-port.js";
import { RefusalLog, TlsAcceptor } from "../../src/serving/tls/acceptor.js";
import type { Captured } from "../cli/captured.js";
import { etcdctl } from "../cli/etcdctl.js";
import { identityFromFiles, logTo, openTestTls, plainTls } from "../serving/tls/tls-fixtures.js";
import {
  type CaConstraints,
  type CertificateOptions,
  type IssuedCertificate,
  TestCa,
} from "../support/certificates.js";
import { etcdIn, Member } from "../support/member.js";
import { type GrpcStub, startGrpcStub } from "../support/network/grpc-stub.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

/** The side that presents the certificate. */
type Role = "server" | "client";
const otherThan = { server: "client", client: "server" } as const;

/** A certificate, and the CAs that the other side trusts. */
interface Case {
  readonly what: string;
  /** Whether Go trusts the certificate, or the only role in which it does. */
  readonly trusted: boolean | Role;
  make(role: Role): Promise<{ readonly presented: IssuedCertificate; readonly ca: string }>;
}

let root: TestCa;
let untrustedCa: TestCa;
beforeAll(async () => {
  [root, untrustedCa] = await Promise.all([TestCa.create("root"), TestCa.create("untrusted")]);
});
afterAll(() => {
  root.remove();
  untrustedCa.remove();
});

const expired = { from: -48, until: -24 };

/** A critical name constraints extension that permits only names under allowed.test (RFC 5280, 4.2.1.10). */
async function namesOfAllowedTest(): Promise<X509.Extension> {
  const { Extension } = await import("@peculiar/x509");
  const nested = [0x82, 0x30, 0xa0, 0x30];
  const value = nested.reduce(
    (content, tag) => Buffer.concat([Buffer.of(tag, content.length), content]),
    Buffer.from("allowed.test"),
  );
  return new Extension("2.5.29.30", true, value);
}

/** Issues a certificate with anyExtendedKeyUsage and a private extension that is not DER. The root CA follows it in the chain. */
async function issueWithOpaqueExtension(issuer: TestCa): Promise<IssuedCertificate> {
  const { Extension } = await import("@peculiar/x509");
  const more = [new Extension("1.3.6.1.4.1.32473.1", false, Buffer.from("not DER"))];
  const issued = await issuer.issue({ usages: ["any"], more });
  const cert = issued.cert + root.ca;
  return { ...issued, cert, certFile: issuer.write(`opaque-${issued.serial}.crt`, cert) };
}

/** A certificate issued by the root CA. */
function plain(what: string, trusted: Case["trusted"], options: (role: Role) => CertificateOptions): Case {
  return { what, trusted, make: async (role) => ({ presented: await root.issue(options(role)), ca: root.caFile }) };
}

/** A certificate with anyExtendedKeyUsage, issued by an intermediate CA with the given constraints. */
function fromIntermediate(
  what: string,
  trusted: boolean,
  limits: (role: Role) => CaConstraints | Promise<CaConstraints>,
): Case {
  const make: Case["make"] = async (role) => {
    const intermediate = await root.intermediate("middle", await limits(role));
    return { presented: await intermediate.issue({ usages: ["any"] }), ca: root.caFile };
  };
  return { what: `with anyExtendedKeyUsage, from a CA ${what}`, trusted, make };
}

/** A certificate issued by an intermediate CA that is trusted without its root. */
function anchored(what: string, options: CertificateOptions): Case {
  const make: Case["make"] = async () => {
    const intermediate = await root.intermediate("middle");
    return { presented: await intermediate.issue(options), ca: intermediate.caFile };
  };
  return { what: `${what}, from a CA that is trusted without its root`, trusted: true, make };
}

/** A certificate that is itself in the CA file. */
function selfTrusted(what: string, trusted: Case["trusted"], options: CertificateOptions): Case {
  const make: Case["make"] = async () => {
    const presented = await root.issue(options);
    return { presented, ca: presented.certFile };
  };
  return { what: `that is itself in the CA file${what}`, trusted, make };
}

const cases: readonly Case[] = [
  plain("with anyExtendedKeyUsage", true, () => ({ usages: ["any"] })),
  plain("without an extended key usage", true, () => ({ usages: [] })),
  plain("whose only key usage is keyEncipherment", true, () => ({ algorithm: "RSA", keyUsage: "keyEncipherment" })),
  plain("for the opposite role", false, (role) => ({ usages: [otherThan[role]] })),
  plain("with anyExtendedKeyUsage, expired", false, () => ({ usages: ["any"], validHours: expired })),
  plain("with anyExtendedKeyUsage, for another host", "client", () => ({ usages: ["any"], names: ["IP:192.0.2.1"] })),
  plain("with anyExtendedKeyUsage and a common name, but no SAN", "client", () => ({
    usages: ["any"],
    names: [],
    commonName: "127.0.0.1",
  })),
  anchored("for both roles", {}),
  anchored("with anyExtendedKeyUsage", { usages: ["any"] }),
  selfTrusted("", true, {}),
  selfTrusted(", with anyExtendedKeyUsage", true, { usages: ["any"] }),
  selfTrusted(", expired", false, { validHours: expired }),
  selfTrusted(", for another host", "client", { names: ["IP:192.0.2.1"] }),
  {
    what: "from the root CA, when only an intermediate CA is trusted",
    trusted: false,
    make: async () => ({ presented: await root.issue(), ca: (await root.intermediate("other")).caFile }),
  },
  {
    what: "with anyExtendedKeyUsage, from an untrusted CA",
    trusted: false,
    make: async () => ({ presented: await untrustedCa.issue({ usages: ["any"] }), ca: root.caFile }),
  },
  {
    what: "with anyExtendedKeyUsage and an opaque extension",
    trusted: true,
    make: async () => ({ presented: await issueWithOpaqueExtension(root), ca: root.caFile }),
  },
  {
    what: "with anyExtendedKeyUsage and an opaque extension, from an untrusted CA",
    trusted: false,
    make: async () => ({ presented: await issueWithOpaqueExtension(untrustedCa), ca: root.caFile }),
  },
  {
    what: "with anyExtendedKeyUsage, from a chain that exceeds a path length constraint",
    trusted: false,
    make: async () => {
      const intermediate = await root.intermediate("middle", { intermediatesMax: 0 });
      return {
        presented: await (await intermediate.intermediate("lower")).issue({ usages: ["any"] }),
        ca: root.caFile,
      };
    },
  },
  fromIntermediate("that also has anyExtendedKeyUsage", true, () => ({ usages: ["any"] })),
  fromIntermediate("for the opposite role", false, (role) => ({ usages: [otherThan[role]] })),
  fromIntermediate("that has expired", false, () => ({ validHours: expired })),
  fromIntermediate("that is constrained to other names", false, async () => ({ more: [await namesOfAllowedTest()] })),
];

const isTrusted = ({ trusted }: Case, role: Role): boolean => trusted === true || trusted === role;

interface Attempt {
  readonly ca: string;
  readonly presented?: IssuedCertificate;
  /** Whether the put should succeed. If not, the timeout is short, because etcdctl retries until it expires. */
  readonly isAccepted: boolean;
}

/** Runs a put with the real etcdctl. */
function put(endpoint: string, { ca, presented, isAccepted }: Attempt): Promise<Captured> {
  const identity = presented === undefined ? [] : ["--cert", presented.certFile, "--key", presented.keyFile];
  const deadline = isAccepted ? "15s" : "3s";
  return etcdctl([
    "put",
    "k",
    "v",
    "--endpoints",
    endpoint,
    "--cacert",
    ca,
    "--command-timeout",
    deadline,
    ...identity,
  ]);
}

function onSecured({ socket }: SecuredConnection): void {
  socket.end("in");
}

/** Resolves to "trusted" if the connection works, or else to the reason for the failure. */
function outcome(socket: TLSSocket): Promise<string> {
  return new Promise((resolve) => {
    socket.once("data", () => resolve("trusted"));
    socket.once("error", ({ message }) => resolve(message));
    socket.once("close", () => resolve("connection closed"));
  }).finally(() => socket.destroy()) as Promise<string>;
}

it("never verifies a later certificate of the chain in place of a leaf that cannot be parsed", async () => {
  const valid = new X509Certificate((await root.issue({ usages: ["any"] })).cert).raw;
  expect(checkPurpose("client", { chain: [valid], ca: root.ca })).toBe("fit");
  expect(checkPurpose("client", { chain: [Buffer.from("not DER"), valid], ca: root.ca })).toBe("unknown");
});

describe.each(cases)("a certificate $what", (given) => {
  describe(`is ${isTrusted(given, "server") ? "accepted" : "rejected"} as a server certificate`, () => {
    let presented: IssuedCertificate;
    let ca: string;
    let stub: GrpcStub;
    beforeAll(async () => {
      ({ presented, ca } = await given.make("server"));
      stub = await startGrpcStub({ tls: { cert: presented.cert, key: presented.key } });
    });
    afterAll(() => stub[Symbol.asyncDispose]());

    it("by the SDK", async () => {
      await using client = createClient({ endpoints: stub.endpoint, tls: { ca: { file: ca } }, timeoutMs: 15_000 });
      const response = client.get("x").then(
        () => "trusted",
        (error: unknown) => String(error),
      );
      expect(await response).toMatch(
        isTrusted(given, "server") ? /^trusted$/ : /TLS: (?:the server|its issuer)'s certificate/,
      );
      expect(stub.headers.length > 0).toBe(isTrusted(given, "server"));
    });

    it("by a connecting peer", async () => {
      const { dialer } = await openTestTls({ ...plainTls, trustedCaFile: ca });
      const port = Number(new URL(stub.endpoint).port);
      const secured = dialer.secure(connectTcp(port, "127.0.0.1"), "127.0.0.1");
      // The HTTP/2 preface, to which the server responds with its SETTINGS.
      secured.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0");
      const result = await outcome(secured);
      if (isTrusted(given, "server")) expect(result).toBe("trusted");
      else expect(result).toMatch(/certificate|altnames|path length/);
    });

    it("by etcdctl", async () => {
      const { exitCode, stderr } = await put(stub.endpoint, { ca, isAccepted: isTrusted(given, "server") });
      if (isTrusted(given, "server")) expect({ exitCode, stderr }).toEqual({ exitCode: 0, stderr: "" });
      else expect(stderr).toMatch(/x509: |tls: /);
    });
  });

  describe(`is ${isTrusted(given, "client") ? "accepted" : "rejected"} as a client certificate`, () => {
    it("by litecd's listeners", async () => {
      const { presented, ca } = await given.make("client");
      const identity = identityFromFiles(await root.issue());
      const { admission } = await openTestTls({
        ...plainTls,
        identity,
        requireCertificate: true,
        trustedCaFile: ca,
        skipAddressCheck: true,
      });
      if (admission === undefined) throw new Error("expected TLS to be enabled");
      const lines: string[] = [];
      const complaints = new RefusalLog(logTo(lines));
      const acceptor = new TlsAcceptor({
        admission,
        protocols: [],
        endpoint: "client",
        refusalLog: complaints,
        onSecured,
      });
      const port = createServer((socket) => acceptor.accept(socket));
      await new Promise<void>((resolve) => void port.listen(0, "127.0.0.1", resolve));
      const { port: number } = port.address() as AddressInfo;
      const result = await outcome(
        connect({ port: number, host: "127.0.0.1", ca: root.ca, cert: presented.cert, key: presented.key }),
      );
      await new Promise((resolve) => void port.close(resolve));
      expect(result === "trusted").toBe(isTrusted(given, "client"));
    });

    it("by etcd", async () => {
      const { presented, ca } = await given.make("client");
      const server = await root.issue();
      const member = await Member.create(
        etcdIn(realEtcdDirectory),
        [
          "--unsafe-no-fsync",
          `--cert-file=${server.certFile}`,
          `--key-file=${server.keyFile}`,
          "--client-cert-auth",
          `--trusted-ca-file=${ca}`,
        ],
        "https",
      );
      try {
        await member.start();
        const isAccepted = isTrusted(given, "client");
        const { exitCode } = await put(`https://${member.endpoint}`, { ca: root.caFile, presented, isAccepted });
        expect(exitCode).toBe(isAccepted ? 0 : 1);
      } finally {
        await member.dispose();
      }
    });
  });
});

it("sends nothing to an untrusted server, even data written before the handshake", async () => {
  const { cert, key } = await untrustedCa.issue();
  const received: string[] = [];
  let closed = 0;
  const server = createSecureServer({ cert, key }, (socket) => {
    socket.on("data", (bytes) => received.push(bytes.toString()));
    socket.on("error", () => socket.destroy());
  });
  server.on("connection", (socket: Socket) => void socket.once("close", () => (closed += 1)));
  await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  for (const maxVersion of ["TLSv1.2", "TLSv1.3"] as const) {
    const { dialer } = await openTestTls({
      ...plainTls,
      trustedCaFile: root.caFile,
      protocol: { ...plainTls.protocol, maxVersion },
    });
    const secured = dialer.secure(connectTcp(port, "127.0.0.1"), "127.0.0.1");
    secured.write("a secret");
    expect(await outcome(secured)).toMatch(/issuer|first certificate/);
  }
  // Control: a trusted server does receive the data.
  const trusting = (await openTestTls({ ...plainTls, trustedCaFile: untrustedCa.caFile })).dialer;
  const secured = trusting.secure(connectTcp(port, "127.0.0.1"), "127.0.0.1");
  secured.write("hello");
  await expect.poll(() => received).toEqual(["hello"]);
  secured.destroy();
  await expect.poll(() => closed).toBe(3);
  await new Promise((resolve) => void server.close(resolve));
});
