/** How the checks before `--force-new-cluster`, and the ranking of `doctor`, compare logs. */
import { expect, it } from "vitest";
import { ClusterViewAnswer, type LogEnd } from "../../../proto/gen/internal/peer.js";
import { rankCopies } from "../../../src/admin/members/best-copy.js";
import { checkBeforeForcing } from "../../../src/server/member/force-checks.js";

type Parameter<At extends number> = Parameters<typeof checkBeforeForcing>[At];

/** Checks a member whose log ends at term 3, index 10. One of its two peers responds. */
function check(logEnd: LogEnd | undefined, acceptsLoss = false): Promise<number> {
  const members = [1n, 2n, 3n].map((id) => ({ id, peerUrls: [`http://peer-${id}`] }));
  const value = ClusterViewAnswer.fromPartial({ clusterId: 7n, members, logEnd });
  const options = {
    config: { acceptsLoss },
    logger: { info: () => undefined, warn: () => undefined },
    signal: new AbortController().signal,
    requestPeer: async (url: string) => ({ kind: url.endsWith("2") ? { $case: "clusterView", value } : undefined }),
  };
  const own = {
    initial: { identity: { clusterId: 7n, memberId: 1n }, entries: [], firstIndex: 11, previousTerm: 3 },
    state: { members: () => members, backupTimeline: () => undefined, committedState: () => ({ timeMs: 0 }) },
  };
  return checkBeforeForcing(options as unknown as Parameter<0>, own as unknown as Parameter<1>, []);
}

const end = (term: bigint, index: bigint): LogEnd => ({ term, index, revision: 5n, revisionMax: 8n });

it.each([end(3n, 10n), end(2n, 99n)])(
  "allows a peer at term $term, index $index, and returns its revision",
  async (peer) => {
    expect(await check(peer)).toBe(8);
  },
);

it.each([end(3n, 11n), end(4n, 9n)])("refuses a peer at term $term, index $index, unless accepted", async (peer) => {
  await expect(check(peer)).rejects.toThrow("the member at http://peer-2 has later writes");
  expect(await check(peer, true)).toBe(8);
});

it("refuses a peer of an earlier release, unless accepted", async () => {
  await expect(check(undefined)).rejects.toThrow("does not report the end of its log");
  expect(await check(undefined, true)).toBe(0);
});

const copy = (name: string, term: number, index: number) => {
  return { name, position: { term, index, revision: index, revisionMax: index, clusterId: "7", isManaged: false } };
};

it("ranks a later term above a longer log, and names no best copy beside a member without a position", () => {
  const copies = [copy("deposed", 2, 99), copy("current", 3, 10), { name: "down", position: "refused" }];
  expect(rankCopies(copies).data["best"]).toBe("current");
  expect(rankCopies([...copies, { name: "old", position: "", isOpaque: true }]).data["best"]).toBeUndefined();
});
