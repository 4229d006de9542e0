/** `litecd join`: refusals, newcomers that fail halfway, and returning members. */
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { rm, utimes, writeFile } from "node:fs/promises";
import { createServer as createTcpServer } from "node:net";
import { join } from "node:path";
import { createServer } from "node:tls";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { memberVersion } from "../../../src/base/versions.js";
import { readCaFile } from "../../../src/certificates/ca-file.js";
import { createCa, createClientPair, validFor } from "../../../src/certificates/issue.js";
import type { EtcdClient } from "../../../src/client/index.js";
import { joinProtocol } from "../../../src/server/managed/join-protocol.js";
import { requestJoin } from "../../../src/server/managed/join-request.js";
import { type JoinToken, parseToken } from "../../../src/server/managed/join-token.js";
import { freePorts } from "../../support/free-ports.js";
import { ManagedCluster, type ManagedMember } from "../../support/managed.js";

const voters = async (root: EtcdClient) =>
  (await root.cluster.members())
    .filter(({ learner }) => !learner)
    .map(({ name }) => name)
    .toSorted();
const idOf = async (root: EtcdClient, member: ManagedMember) =>
  (await root.cluster.members()).find(({ name }) => name === member.name)?.id;

/** Sends one request for a newcomer that does not listen anywhere. */
function ask(address: string, { id: tokenId, secret, caDigest }: JoinToken, changes: object = {}) {
  const newcomer = { memberId: "abc", name: "n", peerUrl: "https://127.0.0.1:1", memberVersion };
  const request = { tokenId, secret, ...newcomer, nonce: "0".repeat(32), ...changes };
  return requestJoin(`https://${address}`, { request, caDigest, signal: new AbortController().signal });
}

describe("a request to join", () => {
  let cluster: ManagedCluster;
  let root: EtcdClient;
  let token: JoinToken;
  let address: string;
  beforeAll(async () => {
    cluster = await ManagedCluster.start(1, ["--log-level=debug"]);
    root = cluster.connect();
    token = parseToken(readFileSync(cluster.tokenFile, "utf8")) as JoinToken;
    ({ address } = cluster.member(0));
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  it("waits, without changing the cluster, if the leader cannot reach the newcomer or reaches another server", async () => {
    const [port] = await freePorts(1);
    expect(await ask(address, token, { peerUrl: `https://127.0.0.1:${port}` })).toEqual({
      kind: "wait",
      reason: expect.stringContaining("cannot connect to this member"),
    });
    expect(await ask(address, token, { peerUrl: `https://${address}` })).toEqual({
      kind: "wait",
      reason: expect.stringContaining("reached another server"),
    });
    expect(await root.cluster.members()).toHaveLength(1);
  });

  it("reports a lapse, not a refusal, if an admitted newcomer is removed while the leader probes it", async () => {
    const [port] = await freePorts(1);
    let beforeResponse: (() => Promise<unknown>) | undefined;
    const newcomer = createTcpServer((socket) => {
      socket.on("error", () => undefined).resume();
      void Promise.resolve(beforeResponse?.()).then(() => socket.end(`"${"0".repeat(32)}"\n`));
    });
    await once(newcomer.listen(port, "127.0.0.1"), "listening");
    onTestFinished(() => void newcomer.close());
    const decision = () =>
      vi.waitUntil(async () => {
        const { kind } = await ask(address, token, { memberId: "def", peerUrl: `https://127.0.0.1:${port}` });
        return kind !== "wait" && kind;
      }, 30_000);
    expect(await decision()).toBe("admitted");
    let removal: Promise<unknown> | undefined;
    beforeResponse = () => (removal ??= root.cluster.remove(0xdefn));
    expect(await decision()).toBe("lapsed");
  });

  it("is refused for an incompatible version", async () => {
    expect(await ask(address, token, { memberVersion: "3.7.0" })).toMatchObject({ kind: "refused" });
  });

  it.each([{ memberId: "0" }, { name: "" }, { peerUrl: "https://a" }, { peerUrl: "https://a:99999" }, { secret: 5 }])(
    "is dropped if it is malformed: %j",
    async (changes) => {
      expect(await ask(address, token, changes)).toMatchObject({ kind: "unreachable" });
      expect(await root.cluster.members()).toHaveLength(1);
    },
  );

  it("sends nothing to a server that names the right CA but has a certificate from another", async () => {
    const validity = validFor(60_000, Date.now());
    const pair = await createClientPair(await createCa("other", validity), "server", validity);
    const ca = readCaFile(join(cluster.member(0).dataDir, "pki/ca.json")).current.peer;
    const [port] = await freePorts(1);
    const received = new Promise<string>((resolve) => {
      const server = createServer({ ...pair, ALPNProtocols: [joinProtocol] }, (socket) => {
        let text = "";
        socket.on("data", (chunk: Buffer) => (text += chunk.toString())).on("error", () => undefined);
        socket.on("close", () => server.close(() => resolve(text))).write(`${JSON.stringify({ ca })}\n`);
      }).listen(port, "127.0.0.1");
    });
    await vi.waitFor(async () => expect(await ask(`127.0.0.1:${port}`, token)).toEqual({ kind: "otherCa" }));
    expect(await received).toBe("");
  });

  it("is refused with an expired token, and wrong tokens are limited and never logged", async () => {
    const expiring = parseToken((await root.raw.trust.tokenCreate({ ttlSeconds: 1n })).token) as JoinToken;
    await vi.waitFor(async () => expect((await root.raw.trust.trustStatus({})).tokens).toHaveLength(1), 10_000);
    expect(await ask(address, expiring)).toEqual({ kind: "refused", reason: expect.stringContaining("has expired") });
    const wrong = { ...token, secret: "e".repeat(64) };
    const outcomes = await Promise.all(Array.from({ length: 10 }, () => ask(address, wrong)));
    expect(outcomes.filter(({ kind }) => kind === "refused")).toHaveLength(4);
    // Otherwise the response would reveal whether a guess is right.
    expect(await ask(address, token)).toEqual({ kind: "wait", reason: expect.stringContaining("too many wrong") });
    for (const { secret } of [token, expiring, wrong]) expect(cluster.member(0).log).not.toContain(secret);
  });
});

describe("a member that returns", () => {
  it("gets a new id after losing only its Raft log, stays out after a removal, and recovers from quorum loss", async () => {
    await using cluster = await ManagedCluster.start(3);
    const [first, second, third] = [cluster.member(0), cluster.member(1), cluster.member(2)];
    const root = cluster.connect(cluster.admin, [first]);
    await root.put("a", "1");

    const before = await idOf(root, third);
    await third.stop();
    await rm(join(third.dataDir, "member"), { recursive: true });
    await cluster.join(third).logged();
    const after = (await idOf(root, third)) as bigint;
    expect(after).not.toBe(before);

    // A second machine with the same name does not replace a member that responds.
    const twin = await cluster.allocate();
    await cluster.join(twin, [`--name=${third.name}`]).logged("--name");
    await twin.stop("SIGTERM");
    expect([await twin.gone(), existsSync(join(twin.dataDir, "member")), await idOf(root, third)]).toEqual([
      0,
      false,
      after,
    ]);

    await third.stop();
    await vi.waitFor(() => root.cluster.remove(after), 20_000);
    expect(await cluster.join(third).gone()).toBe(0);
    expect(third.log).toContain("empty the data directory");
    expect(await voters(root)).toEqual(["m1", "m2"]);
    const token = parseToken(readFileSync(cluster.tokenFile, "utf8")) as JoinToken;
    const kinds = () => Promise.all([first, second].map(async ({ address }) => (await ask(address, token)).kind));
    await expect.poll(async () => (await kinds()).toSorted()).toEqual(["redirect", "wait"]);

    await second.wipe();
    await cluster.join(second).logged("a majority of its members must be running");
    await first.stop();
    await cluster.join(first, ["--force-new-cluster"]).logged();
    await second.logged();
    expect((await cluster.connect(cluster.admin, [second]).get("a"))?.value).toBe("1");
  });

  it("forces a new cluster once for each recent file named force-new-cluster", async () => {
    await using cluster = await ManagedCluster.start(3);
    const [first, ...others] = [cluster.member(0), cluster.member(1), cluster.member(2)];
    const file = join(first.dataDir, "force-new-cluster");
    const request = async (time = new Date()): Promise<ManagedMember> => {
      await first.stop();
      await writeFile(file, "");
      await utimes(file, time, time);
      return cluster.join(first);
    };
    expect(await (await request()).gone()).toBe(2);
    expect([first.log.includes("the other members still have a quorum"), existsSync(file)]).toEqual([true, false]);
    await Promise.all(others.map((member) => member.wipe()));
    await (await request(new Date(Date.now() - 11 * 60_000))).logged("over 10 minutes old");
    for (const member of others) {
      await (await request()).logged();
      expect(await voters(cluster.connect())).toEqual(["m1"]);
      await cluster.join(member).logged();
      await member.wipe();
    }
  });

  it("joins again under a new id if it was removed before it had become a voter", async () => {
    await using cluster = await ManagedCluster.start(3);
    const [first, third] = [cluster.member(0), cluster.member(2)];
    const root = cluster.connect(cluster.admin, [first]);
    const before = (await idOf(root, third)) as bigint;
    await third.stop();
    // The member file of a learner that has not seen its promotion.
    const file = join(third.dataDir, "pki/member.json");
    await writeFile(file, JSON.stringify({ ...JSON.parse(readFileSync(file, "utf8")), joining: [] }));
    await vi.waitFor(() => root.cluster.remove(before), 20_000);
    await cluster.join(third).logged();
    expect(third.log).toContain("joining again under a new id");
    expect(await voters(root)).toEqual(["m1", "m2", "m3"]);
  });
});
