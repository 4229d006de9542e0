/** Tests TLS and certificate authentication between members. */
import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { requestAtUrl } from "../../../src/server/peer/client-connection.js";
import type { TlsConfig } from "../../../src/serving/tls/config.js";
import { openTls } from "../../../src/serving/tls/setup.js";
import { ManualClock } from "../../serving/grpc/harness.js";
import { identityFromFiles, mutualTls, openTestTls, plainTls } from "../../serving/tls/tls-fixtures.js";
import { TestCa } from "../../support/certificates.js";
import { hourMs } from "../../support/timing.js";
import { heartbeat, linkAll, startTestPeer, type TestPeer } from "./harness.js";

const polling = { timeout: 10_000, interval: 5 };
const listenUrls = ["https://127.0.0.1:0"];
const view: Question = { kind: { $case: "clusterView", value: {} } };
const emptyResponse: Answer = { kind: undefined };

let ourCa: TestCa;
let otherCa: TestCa;

beforeAll(async () => {
  ourCa = await TestCa.create("ours");
  otherCa = await TestCa.create("theirs");
});

afterAll(() => {
  ourCa.remove();
  otherCa.remove();
});

/** Starts a peer that listens with TLS. */
async function startTlsPeer(id: bigint, config?: TlsConfig): Promise<TestPeer> {
  return startTestPeer(id, { listenUrls, tls: await openTestTls(config ?? (await mutualTls({ signedBy: ourCa }))) });
}

/** Starts a peer that uses TLS only for outgoing connections. */
async function startTlsCaller(id: bigint, config: TlsConfig): Promise<TestPeer> {
  return startTestPeer(id, { tls: await openTestTls(config) });
}

function hasLogged(peer: TestPeer, text: string): boolean {
  return peer.lines.some((line) => line.includes(text));
}

function linkTo(peer: TestPeer, other: TestPeer): void {
  peer.transport.setMembers([{ id: other.id, peerUrls: [other.url] }]);
}

describe("mutual TLS", () => {
  it("connects members whose certificates have the same CA", async () => {
    await using a = await startTlsPeer(1n);
    await using b = await startTlsPeer(2n);
    expect(b.url).toMatch(/^https:\/\/127\.0\.0\.1:[1-9]/);
    linkAll([a, b]);
    await expect.poll(() => a.transport.connectedSinceMs(2n), polling).toBeDefined();
    a.transport.send([heartbeat(1n, 2n, 4)]);
    await expect.poll(() => b.listener.received, polling).toEqual([heartbeat(1n, 2n, 4)]);
    expect(await a.transport.ask(2n, view, { timeoutMs: hourMs })).toEqual(emptyResponse);
  });

  it("reports an exited process without a backoff", async () => {
    const clock = new ManualClock();
    await using a = await startTestPeer(1n, { clock, tls: await openTestTls(await mutualTls({ signedBy: ourCa })) });
    const b = await startTlsPeer(2n);
    linkTo(a, b);
    await expect.poll(() => hasLogged(a, "connected to peer"), polling).toBe(true);
    // Long enough for the link to count as stable.
    clock.advance(100);
    await b.transport.close();
    await expect.poll(() => a.listener.refusals, polling).toEqual([2n]);
  });

  it("rejects a server certificate from another CA", async () => {
    await using a = await startTlsCaller(1n, await mutualTls({ signedBy: ourCa }));
    const identity = identityFromFiles(await otherCa.issue());
    await using b = await startTlsPeer(2n, { ...plainTls, identity });
    linkTo(a, b);
    await expect.poll(() => hasLogged(a, "failed to connect to peer"), polling).toBe(true);
    expect(hasLogged(a, "unable to get local issuer certificate")).toBe(true);
    expect(a.listener.refusals).toEqual([]);
  });

  it.each([
    ["whose certificate is for another address", { names: ["IP:127.0.0.2", "DNS:peer.litecd.internal"] }],
    ["whose certificate has expired", { validHours: { from: -3, until: -1 } }],
    ["whose certificate is not for servers", { usages: ["client"] as const }],
  ])("does not connect to a server %s", async (_what, certificate) => {
    await using a = await startTlsCaller(1n, await mutualTls({ signedBy: ourCa }));
    await using b = await startTlsPeer(2n, await mutualTls({ signedBy: ourCa, certificate }));
    linkTo(a, b);
    const reason = /altnames|certificate has expired|unsuitable certificate purpose/;
    await expect.poll(() => a.lines.some((line) => reason.test(line)), polling).toBe(true);
    expect(a.transport.connectedSinceMs(2n)).toBeUndefined();
  });

  it("rejects a client certificate that is missing, from another CA, outside its validity period or for servers only", async () => {
    await using b = await startTlsPeer(2n);
    const trusting = { ...plainTls, trustedCaFile: ourCa.caFile };
    const cases: [TlsConfig, string][] = [
      [trusting, "peer did not return a certificate"],
      [{ ...trusting, identity: identityFromFiles(await otherCa.issue()) }, "signed by unknown authority"],
      [
        { ...trusting, identity: identityFromFiles(await ourCa.issue({ validHours: { from: -3, until: -1 } })) },
        "client certificate: expired",
      ],
      [
        { ...trusting, identity: identityFromFiles(await ourCa.issue({ validHours: { from: 1, until: 3 } })) },
        "client certificate: not yet valid",
      ],
      [
        { ...trusting, identity: identityFromFiles(await ourCa.issue({ usages: ["server"] })) },
        "not valid for client authentication",
      ],
    ];
    for (const [config, reason] of cases) {
      await using a = await startTlsCaller(1n, config);
      linkTo(a, b);
      await expect.poll(() => hasLogged(a, "failed to connect to peer"), polling).toBe(true);
      const { dialer } = await openTestTls(config);
      await expect(requestAtUrl(b.url, view, { timeoutMs: hourMs, dialer })).rejects.toThrow("peer unreachable");
      await expect.poll(() => hasLogged(b, reason), polling).toBe(true);
    }
    expect(b.listener.requests).toEqual([]);
    const { dialer } = await openTestTls(
      await mutualTls({ signedBy: ourCa, certificate: { names: ["DNS:localhost"] } }),
    );
    expect(await requestAtUrl(b.url, view, { timeoutMs: hourMs, dialer })).toEqual(emptyResponse);
  });

  it("rejects a caller whose address is not in its certificate, unless the address check is disabled", async () => {
    const elsewhere = { names: ["IP:192.0.2.7", "DNS:nowhere.invalid"] };
    await using a = await startTlsCaller(1n, await mutualTls({ signedBy: ourCa, certificate: elsewhere }));
    await using strict = await startTlsPeer(2n);
    linkTo(a, strict);
    await expect.poll(() => hasLogged(strict, "but the peer connected from 127.0.0.1"), polling).toBe(true);
    expect(strict.listener.received).toEqual([]);
    await using lax = await startTlsPeer(3n, await mutualTls({ signedBy: ourCa, change: { skipAddressCheck: true } }));
    linkTo(a, lax);
    await expect.poll(() => hasLogged(a, "connected to peer"), polling).toBe(true);
  });

  it("enforces the allowed common names on incoming and outgoing connections", async () => {
    const nameRule = { kind: "commonNames", names: ["member"] } as const;
    const named = (commonName: string, change: Partial<TlsConfig> = { nameRule }) =>
      mutualTls({ signedBy: ourCa, certificate: { commonName }, change });
    await using b = await startTlsPeer(2n, await named("member"));
    await using disallowed = await startTlsCaller(1n, await named("stranger", {}));
    linkTo(disallowed, b);
    await expect.poll(() => hasLogged(b, "client certificate authentication failed"), polling).toBe(true);
    await using impostor = await startTlsPeer(3n, await named("stranger", {}));
    await using a = await startTlsCaller(4n, await named("member"));
    linkTo(a, impostor);
    await expect.poll(() => hasLogged(a, "client certificate authentication failed"), polling).toBe(true);
    linkTo(a, b);
    await expect.poll(() => hasLogged(a, "connected to peer"), polling).toBe(true);
  });

  it("presents a separate client certificate if one is configured", async () => {
    const serving = { usages: ["server"] as const };
    const callerIdentity = await ourCa.issue({ usages: ["client"] });
    const both = (change: Partial<TlsConfig>) => mutualTls({ signedBy: ourCa, certificate: serving, change });
    await using a = await startTlsPeer(1n, await both({ callerIdentity }));
    await using b = await startTlsPeer(2n, await both({ callerIdentity }));
    linkAll([a, b]);
    await expect.poll(() => a.transport.connectedSinceMs(2n), polling).toBeDefined();
    await using c = await startTlsPeer(3n, await both({}));
    linkTo(c, b);
    await expect.poll(() => hasLogged(b, "not valid for client authentication"), polling).toBe(true);
  });

  it("rejects revoked certificates on incoming and outgoing connections", async () => {
    const revoked = await ourCa.issue();
    const crlFile = ourCa.write("peers.crl", await ourCa.revocationList([]));
    await using b = await startTlsPeer(2n, await mutualTls({ signedBy: ourCa, change: { crlFile } }));
    await using a = await startTlsPeer(1n, {
      ...(await mutualTls({ signedBy: ourCa })),
      identity: identityFromFiles(revoked),
    });
    linkAll([a, b]);
    await expect.poll(() => hasLogged(a, "connected to peer"), polling).toBe(true);
    writeFileSync(crlFile, await ourCa.revocationList([revoked]));
    await using c = await startTlsCaller(3n, {
      ...(await mutualTls({ signedBy: ourCa })),
      identity: identityFromFiles(revoked),
    });
    linkTo(c, b);
    await expect.poll(() => hasLogged(b, `certificate serial ${revoked.serial} revoked`), polling).toBe(true);
    expect(hasLogged(c, "connected to peer")).toBe(false);
    await using d = await startTlsCaller(4n, await mutualTls({ signedBy: ourCa, change: { crlFile } }));
    linkTo(d, a);
    await expect.poll(() => hasLogged(d, `certificate serial ${revoked.serial} revoked`), polling).toBe(true);
  });

  it("reloads certificate files that are replaced at runtime", async () => {
    const config = await mutualTls({ signedBy: ourCa, certificate: { validHours: { from: -3, until: -1 } } });
    await using b = await startTlsPeer(2n);
    await using a = await startTlsCaller(1n, config);
    linkTo(a, b);
    await expect.poll(() => hasLogged(b, "client certificate: expired"), polling).toBe(true);
    const fresh = await ourCa.issue();
    if (config.identity?.kind !== "files") throw new Error("expected a certificate loaded from files");
    writeFileSync(config.identity.certFile, fresh.cert);
    writeFileSync(config.identity.keyFile, fresh.key);
    await expect.poll(() => hasLogged(a, "connected to peer"), polling).toBe(true);
  });

  it("rejects plaintext connections", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTlsPeer(2n);
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url.replace("https", "http")] }]);
    await expect.poll(() => hasLogged(a, "failed to connect to peer"), polling).toBe(true);
    await expect.poll(() => hasLogged(b, "rejected connection on peer endpoint"), polling).toBe(true);
    linkTo(a, b);
    await expect.poll(() => hasLogged(a, "self-signed certificate in certificate chain"), polling).toBe(true);
  });

  it("does not wait for a pending handshake on close", async () => {
    const b = await startTlsPeer(2n);
    const silent = connect(Number(new URL(b.url).port), "127.0.0.1");
    silent.on("error", () => undefined);
    await new Promise<void>((resolve) => void silent.once("connect", () => resolve()));
    const closed = new Promise((resolve) => void silent.once("close", resolve));
    await b.transport.close();
    await closed;
  });
});

describe("self-signed certificates", () => {
  it("encrypt the connection without authenticating the peer", async () => {
    const selfMade = { ...plainTls, identity: { kind: "selfSigned", validityYears: 1 } } as const;
    const at = (name: string) =>
      openTls(selfMade, { directory: `${ourCa.directory}/${name}`, hosts: ["127.0.0.1"], logger: silentLogger });
    await using a = await startTestPeer(1n, { listenUrls, tls: await at("a") });
    await using b = await startTestPeer(2n, { listenUrls, tls: await at("b") });
    linkAll([a, b]);
    await expect.poll(() => a.transport.connectedSinceMs(2n), polling).toBeDefined();
  });
});
