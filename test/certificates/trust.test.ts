/**
 * Which certificates are trusted: those that Go trusts, and no others. Each is tried on the client, on a server's ports and on calls
 * among members, and on the real etcdctl and etcd.
 */
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from "node:net";
import { connect, createServer as createSecureServer, type TLSSocket } from "node:tls";
import type * as X509 from "@peculiar/x509";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { RefusalLog, type Secured, TlsAcceptor } from "../../src/server/tls/acceptor.js";
import type { Captured } from "../cli/captured.js";
import { etcdctl } from "../cli/etcdctl.js";
import { logTo, opened, plainTls, showing } from "../server/tls/material.js";
import { Authority, type AuthorityLimits, type CertificateOptions, type Issued } from "../support/certificates.js";
import { type GrpcStub, startGrpcStub } from "../support/grpc-stub.js";
import { etcdIn, Member } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

/** Whose certificate it is. */
type Role = "server" | "client";
const otherThan = { server: "client", client: "server" } as const;

/** A certificate, and the authorities that the other side trusts. */
interface Case {
  readonly what: string;
  /** Whether Go trusts it; a role if it does so only for that. */
  readonly trusted: boolean | Role;
  make(role: Role): Promise<{ readonly shown: Issued; readonly ca: string }>;
}

let root: Authority;
let stranger: Authority;
beforeAll(async () => {
  [root, stranger] = await Promise.all([Authority.create("root"), Authority.create("stranger")]);
});
afterAll(() => {
  root.remove();
  stranger.remove();
});

const expired = { from: -48, until: -24 };

/** A critical extension that allows only names below allowed.test (RFC 5280, 4.2.1.10). */
async function namesOfAllowedTest(): Promise<X509.Extension> {
  const { Extension } = await import("@peculiar/x509");
  const nested = [0x82, 0x30, 0xa0, 0x30];
  const value = nested.reduce(
    (content, tag) => Buffer.concat([Buffer.of(tag, content.length), content]),
    Buffer.from("allowed.test"),
  );
  return new Extension("2.5.29.30", true, value);
}

/** Issued by the root. */
function plain(what: string, trusted: Case["trusted"], options: (role: Role) => CertificateOptions): Case {
  return { what, trusted, make: async (role) => ({ shown: await root.issue(options(role)), ca: root.caFile }) };
}

/** For any purpose, issued by an intermediate authority with these limits. */
function below(
  what: string,
  trusted: boolean,
  limits: (role: Role) => AuthorityLimits | Promise<AuthorityLimits>,
): Case {
  const make: Case["make"] = async (role) => {
    const middle = await root.intermediate("middle", await limits(role));
    return { shown: await middle.issue({ usages: ["any"] }), ca: root.caFile };
  };
  return { what: `for any purpose, of an authority ${what}`, trusted, make };
}

/** Issued by an intermediate authority, which is trusted without its root. */
function anchored(what: string, options: CertificateOptions): Case {
  const make: Case["make"] = async () => {
    const middle = await root.intermediate("middle");
    return { shown: await middle.issue(options), ca: middle.caFile };
  };
  return { what: `${what}, of an authority that is trusted without its root`, trusted: true, make };
}

/** Trusted by itself, not through an authority. */
function itself(what: string, trusted: Case["trusted"], options: CertificateOptions): Case {
  const make: Case["make"] = async () => {
    const shown = await root.issue(options);
    return { shown, ca: shown.certFile };
  };
  return { what: `that is itself in the file${what}`, trusted, make };
}

const cases: readonly Case[] = [
  plain("for any purpose", true, () => ({ usages: ["any"] })),
  plain("for no purpose in particular", true, () => ({ usages: [] })),
  plain("whose key may only encipher", true, () => ({ algorithm: "RSA", keyUsage: "keyEncipherment" })),
  plain("for the other end", false, (role) => ({ usages: [otherThan[role]] })),
  plain("for any purpose, whose time is over", false, () => ({ usages: ["any"], validHours: expired })),
  plain("for any purpose, and for another host", "client", () => ({ usages: ["any"], names: ["IP:192.0.2.1"] })),
  plain("for any purpose, without a name but the common one", "client", () => ({
    usages: ["any"],
    names: [],
    commonName: "127.0.0.1",
  })),
  anchored("for both ends", {}),
  anchored("for any purpose", { usages: ["any"] }),
  itself("", true, {}),
  itself(", for any purpose", true, { usages: ["any"] }),
  itself(", whose time is over", false, { validHours: expired }),
  itself(", and for another host", "client", { names: ["IP:192.0.2.1"] }),
  {
    what: "of the root, when only an authority below it is trusted",
    trusted: false,
    make: async () => ({ shown: await root.issue(), ca: (await root.intermediate("other")).caFile }),
  },
  {
    what: "for any purpose, of an authority that nobody trusts",
    trusted: false,
    make: async () => ({ shown: await stranger.issue({ usages: ["any"] }), ca: root.caFile }),
  },
  {
    what: "for any purpose, of an authority that may have none below it and has",
    trusted: false,
    make: async () => {
      const middle = await root.intermediate("middle", { intermediatesMax: 0 });
      return { shown: await (await middle.intermediate("lower")).issue({ usages: ["any"] }), ca: root.caFile };
    },
  },
  below("for any purpose, too", true, () => ({ usages: ["any"] })),
  below("for the other end", false, (role) => ({ usages: [otherThan[role]] })),
  below("whose time is over", false, () => ({ validHours: expired })),
  below("for other names", false, async () => ({ more: [await namesOfAllowedTest()] })),
];

const isTrusted = ({ trusted }: Case, role: Role): boolean => trusted === true || trusted === role;

interface Attempt {
  readonly ca: string;
  readonly shown?: Issued;
  /** Whether it is expected to succeed. If not, the deadline is short, since etcdctl tries until then. */
  readonly isTaken: boolean;
}

/** A put by the real etcdctl. */
function put(endpoint: string, { ca, shown, isTaken }: Attempt): Promise<Captured> {
  const identity = shown === undefined ? [] : ["--cert", shown.certFile, "--key", shown.keyFile];
  const deadline = isTaken ? "15s" : "3s";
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

function onSecured({ socket }: Secured): void {
  socket.end("in");
}

/** "trusted" for a connection that works; otherwise why it failed. */
function outcome(socket: TLSSocket): Promise<string> {
  return new Promise((resolve) => {
    socket.once("data", () => resolve("trusted"));
    socket.once("error", ({ message }) => resolve(message));
    socket.once("close", () => resolve("hung up"));
  }).finally(() => socket.destroy()) as Promise<string>;
}

describe.each(cases)("a certificate $what", (given) => {
  describe(`of a server is ${isTrusted(given, "server") ? "taken" : "refused"}`, () => {
    let shown: Issued;
    let ca: string;
    let stub: GrpcStub;
    beforeAll(async () => {
      ({ shown, ca } = await given.make("server"));
      stub = await startGrpcStub({ tls: { cert: shown.cert, key: shown.key } });
    });
    afterAll(() => stub[Symbol.asyncDispose]());

    it("by the client", async () => {
      await using client = createClient({ endpoints: stub.endpoint, tls: { ca: { file: ca } }, timeoutMs: 15_000 });
      const asked = client.get("x").then(
        () => "trusted",
        (error: unknown) => String(error),
      );
      expect(await asked).toMatch(
        isTrusted(given, "server") ? /^trusted$/ : /TLS: (?:the server|its issuer)'s certificate/,
      );
      expect(stub.headers.length > 0).toBe(isTrusted(given, "server"));
    });

    it("by members that call it", async () => {
      const { dialer } = await opened({ ...plainTls, trustedCaFile: ca });
      const port = Number(new URL(stub.endpoint).port);
      const secured = dialer.secure(connectTcp(port, "127.0.0.1"), "127.0.0.1");
      // The preface of HTTP/2, which the server answers with its settings.
      secured.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0");
      const said = await outcome(secured);
      if (isTrusted(given, "server")) expect(said).toBe("trusted");
      else expect(said).toMatch(/certificate|altnames|path length/);
    });

    it("by etcdctl", async () => {
      const { exitCode, stderr } = await put(stub.endpoint, { ca, isTaken: isTrusted(given, "server") });
      if (isTrusted(given, "server")) expect({ exitCode, stderr }).toEqual({ exitCode: 0, stderr: "" });
      else expect(stderr).toMatch(/x509: |tls: /);
    });
  });

  describe(`of a client is ${isTrusted(given, "client") ? "taken" : "refused"}`, () => {
    it("by our ports", async () => {
      const { shown, ca } = await given.make("client");
      const identity = showing(await root.issue());
      const { admission } = await opened({
        ...plainTls,
        identity,
        requireCertificate: true,
        trustedCaFile: ca,
        skipAddressCheck: true,
      });
      if (admission === undefined) throw new Error("there is a certificate");
      const lines: string[] = [];
      const complaints = new RefusalLog(logTo(lines));
      const acceptor = new TlsAcceptor({ admission, protocols: [], endpoint: "client", complaints, onSecured });
      const port = createServer((socket) => acceptor.accept(socket));
      await new Promise<void>((resolve) => void port.listen(0, "127.0.0.1", resolve));
      const { port: number } = port.address() as AddressInfo;
      const said = await outcome(
        connect({ port: number, host: "127.0.0.1", ca: root.ca, cert: shown.cert, key: shown.key }),
      );
      await new Promise((resolve) => void port.close(resolve));
      expect(said === "trusted").toBe(isTrusted(given, "client"));
    });

    it("by etcd", async () => {
      const { shown, ca } = await given.make("client");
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
        const isTaken = isTrusted(given, "client");
        const { exitCode } = await put(`https://${member.endpoint}`, { ca: root.caFile, shown, isTaken });
        expect(exitCode).toBe(isTaken ? 0 : 1);
      } finally {
        await member.dispose();
      }
    });
  });
});

it("nothing is sent to a server that is refused, however early it was written", async () => {
  const { cert, key } = await stranger.issue();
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
    const { dialer } = await opened({
      ...plainTls,
      trustedCaFile: root.caFile,
      protocol: { ...plainTls.protocol, maxVersion },
    });
    const secured = dialer.secure(connectTcp(port, "127.0.0.1"), "127.0.0.1");
    secured.write("a secret");
    expect(await outcome(secured)).toMatch(/issuer|first certificate/);
  }
  // A server that is trusted gets what the dialer sends.
  const trusting = (await opened({ ...plainTls, trustedCaFile: stranger.caFile })).dialer;
  const secured = trusting.secure(connectTcp(port, "127.0.0.1"), "127.0.0.1");
  secured.write("hello");
  await expect.poll(() => received).toEqual(["hello"]);
  secured.destroy();
  await expect.poll(() => closed).toBe(3);
  await new Promise((resolve) => void server.close(resolve));
});
