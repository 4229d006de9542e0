/** How a member without data bootstraps or joins, depending on the responses of its peers. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { Answer, ClusterViewAnswer } from "../../../proto/gen/internal/peer.js";
import { memberVersion } from "../../../src/base/versions.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { computeClusterId, computeMemberId } from "../../../src/server/config/bootstrap-checks.js";
import { bootstrapMember, findFirstPeers, hasData } from "../../../src/server/member/bootstrap.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { configOf } from "../config/parse.js";

const [a, b, c] = ["http://h:1", "http://h:2", "http://h:3"] as const;
const initialMemberFlags = `--name c --initial-advertise-peer-urls ${c} --initial-cluster a=${a},b=${b},c=${c}`;
const joinerFlags = `${initialMemberFlags} --initial-cluster-state existing`;

type Member = ClusterViewAnswer["members"][number];

function member(id: bigint, url: string): Member {
  return { id, name: `m${id}`, peerUrls: [url], clientUrls: ["http://h:9"], learner: false };
}

function view(...members: readonly Member[]): Answer {
  const value = {
    clusterId: 77n,
    members: [...members],
    clusterVersion: memberVersion,
    serverVersion: memberVersion,
    removed: [],
    connected: [],
  };
  return { kind: { $case: "clusterView", value } };
}

const never = new Promise<Answer>(() => undefined);
const { signal } = new AbortController();

/** Returns bootstrap options in which these peer URLs respond and all others refuse connections. */
function optionsWith(line: string, responses: Readonly<Record<string, Answer | Promise<Answer>>>) {
  const requestPeer = async (url: string): Promise<Answer> => {
    const response = responses[url];
    if (response === undefined) throw new Error("connection refused");
    return response;
  };
  return { config: configOf(line), logger: silentLogger, clock: systemClock, requestPeer, signal };
}

/** Returns a clock whose timers fire only when the test calls them. */
function manualTimers() {
  const timers: (() => void)[] = [];
  const after = (_delayMs: number, callback: () => void): (() => void) => {
    timers.push(callback);
    return () => undefined;
  };
  return { timers, clock: { ...systemClock, after } };
}

const known = view(member(1n, a), member(2n, b), { ...member(3n, c), clientUrls: [] });
const notYet = view(member(1n, a), member(2n, b));

describe("an initial member", () => {
  it("derives the same initial state as every other initial member, even if no peer is running", async () => {
    const { bootstrap, firstPeers } = await bootstrapMember(optionsWith(initialMemberFlags, {}));
    const { initialCluster } = configOf(initialMemberFlags);
    const ids = initialCluster.map(({ peerUrls }) => computeMemberId(peerUrls, "etcd-cluster"));
    expect(bootstrap).toMatchObject({
      kind: "initial",
      identity: { clusterId: computeClusterId(initialCluster, "etcd-cluster"), memberId: ids[2] },
      membership: { voters: ids, learners: [] },
    });
    expect(bootstrap.initialMembers?.map(({ id, peerUrls }) => [id, peerUrls])).toEqual(
      ids.map((id, at) => [id, [[a, b, c][at]]]),
    );
    expect(firstPeers).toEqual([]);
  });

  it("refuses to bootstrap if it is not in --initial-cluster or has already been bootstrapped", async () => {
    await expect(bootstrapMember(optionsWith(`${initialMemberFlags} --name d`, {}))).rejects.toThrow(
      /couldn't find local name "d"/,
    );
    const self = computeMemberId([c], "etcd-cluster");
    const restarted = bootstrapMember(
      optionsWith(initialMemberFlags, { [b]: view(member(1n, a), member(2n, b), member(self, c)) }),
    );
    await expect(restarted).rejects.toMatchObject({
      name: "BootstrapRefused",
      message: expect.stringContaining("already been bootstrapped") as string,
    });
  });
});

describe("a joining member", () => {
  it("takes its identity from any peer that lists it", async () => {
    const { bootstrap, firstPeers } = await bootstrapMember(optionsWith(joinerFlags, { [a]: notYet, [b]: known }));
    expect(bootstrap).toMatchObject({
      kind: "join",
      identity: { clusterId: 77n, memberId: 3n },
      membership: { voters: [], learners: [] },
    });
    expect(firstPeers.map(({ id }) => id)).toEqual([1n, 2n]);
  });

  it("fails without a response that matches its flags", async () => {
    await expect(bootstrapMember(optionsWith(joinerFlags, {}))).rejects.toThrow(
      /could not retrieve cluster information/,
    );
    const failure: Answer = { kind: { $case: "failure", value: { code: 14, message: "not now" } } };
    await expect(bootstrapMember(optionsWith(joinerFlags, { [a]: failure }))).rejects.toThrow(/could not retrieve/);
    await expect(bootstrapMember(optionsWith(joinerFlags, { [a]: notYet }))).rejects.toThrow(/member count is unequal/);
  });

  it("waits for the other peers before trusting the first response, which may be stale", async () => {
    const lost = view(member(1n, a), member(2n, b), member(3n, c));
    const restarted = bootstrapMember(
      optionsWith(joinerFlags, { [a]: known, [b]: Promise.resolve().then(() => lost) }),
    );
    await expect(restarted).rejects.toThrow(/member 3 has already been bootstrapped/);
  });

  it("waits only briefly for unresponsive peers once one has accepted it", async () => {
    const { timers, clock } = manualTimers();
    const begun = bootstrapMember({ ...optionsWith(joinerFlags, { [a]: known, [b]: never }), clock });
    await expect.poll(() => timers.length).toBe(1);
    timers[0]?.();
    expect((await begun).bootstrap.identity.memberId).toBe(3n);
  });

  it("fails immediately with the abort reason if it is cancelled while querying peers", async () => {
    for (const line of [joinerFlags, initialMemberFlags]) {
      const stopping = new AbortController();
      const begun = bootstrapMember({ ...optionsWith(line, { [a]: never, [b]: never }), signal: stopping.signal });
      stopping.abort(new Error("enough"));
      await expect(begun).rejects.toThrow("enough");
    }
  });

  it("that restarts without a stored member list gets it from its peers", async () => {
    expect(
      (await findFirstPeers(optionsWith(joinerFlags, { [a]: notYet, [b]: known }), 3n)).map(({ id }) => id),
    ).toEqual([1n, 2n]);
    expect(await findFirstPeers(optionsWith(joinerFlags, {}), 3n)).toEqual([]);
  });
});

describe("a data directory", () => {
  it("counts as initialized once the sentinel exists, not as soon as any file exists", () => {
    const dir = mkdtempSync(join(tmpdir(), "litecd-begun-"));
    try {
      expect(hasData(join(dir, "missing"))).toBe(false);
      for (const name of ["raft.db", "raft.db-wal", "raft.db-shm"]) writeFileSync(join(dir, name), "");
      expect(hasData(dir)).toBe(false);
      writeFileSync(join(dir, "raft.sentinel"), "");
      expect(hasData(dir)).toBe(true);
    } finally {
      rmSync(dir, { recursive: true });
    }
  });

  it("is reusable after a start that was interrupted before it wrote the member's identity", async () => {
    const dataDir = mkdtempSync(join(tmpdir(), "litecd-begun-"));
    try {
      mkdirSync(join(dataDir, "member"));
      writeFileSync(join(dataDir, "member", "raft.db"), "");
      await using server = await startTestServer({ config: { dataDir } });
      expect(server.endpoint).not.toBe("");
    } finally {
      rmSync(dataDir, { recursive: true });
    }
  });
});
