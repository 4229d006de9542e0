/** How a member without data derives its identity from its flags and from the responses of a running cluster. */
import { describe, expect, it } from "vitest";
import {
  type ClusterView,
  computeMemberId,
  findBootstrapHint,
  joiningIdentity,
  newClusterProblem,
  otherPeerUrls,
  type ViewedMember,
} from "../../../src/server/config/bootstrap-checks.js";
import { configOf } from "./parse.js";

const url = { a: "http://h:1", b: "http://h:2", c: "http://h:3" };
const line = `--name c --initial-advertise-peer-urls ${url.c} --initial-cluster a=${url.a},b=${url.b},c=${url.c}`;
const config = configOf(line);
const ours = "3.7.0";

function viewedMember(id: bigint, peerUrl: string, more: Partial<ViewedMember> = {}): ViewedMember {
  return { id, peerUrls: [peerUrl], clientUrls: ["http://h:9"], learner: false, ...more };
}

const added = viewedMember(3n, url.c, { clientUrls: [] });

function view(more: Partial<ClusterView> = {}): ClusterView {
  const members = [viewedMember(1n, url.a), viewedMember(2n, url.b), added];
  return { clusterId: 77n, members, clusterVersion: "3.7.0", removed: [], ...more };
}

describe("a joining member", () => {
  it("queries all other members", () => {
    expect(otherPeerUrls(config)).toEqual([url.a, url.b]);
    expect(otherPeerUrls(configOf("--name alone"))).toEqual([]);
  });

  it("is identified by its peer URLs, regardless of the names in the flags", () => {
    expect(joiningIdentity(config, [view()], ours)).toEqual({ clusterId: 77n, memberId: 3n });
  });

  it("accepts a cluster that has no version yet or is at most one version behind", () => {
    for (const clusterVersion of ["", "3.6.0", "3.7.0"]) {
      expect(joiningIdentity(config, [view({ clusterVersion })], ours)).toMatchObject({ memberId: 3n });
    }
  });

  it.each<[string, Partial<ClusterView>, RegExp]>([
    [
      "fewer members",
      { members: [viewedMember(1n, url.a), added] },
      /member count is unequal \(3 in .*, 2 in the cluster\)/,
    ],
    [
      "a different peer URL",
      { members: [viewedMember(1n, url.a), viewedMember(2n, "http://x:2"), added] },
      /no match found .*\(2, http:\/\/x:2\)/,
    ],
    ["a newer version", { clusterVersion: "3.8.0" }, /incompatible with current running cluster.*3\.8\.0.*3\.7\.0/],
    ["a version that is two behind", { clusterVersion: "3.5.0" }, /incompatible with current running cluster/],
    ["another major version", { clusterVersion: "2.3.0" }, /incompatible/],
    [
      "this member already bootstrapped",
      { members: [viewedMember(1n, url.a), viewedMember(2n, url.b), viewedMember(3n, url.c)] },
      /member 3 has already been bootstrapped/,
    ],
    ["this member's ID among the removed members", { removed: [3n] }, /member 3 has been permanently removed/],
    [
      "too many learners",
      { members: [viewedMember(1n, url.a), viewedMember(2n, url.b, { learner: true }), { ...added, learner: true }] },
      /2 learners, but --max-learners is 1/,
    ],
  ])("rejects a cluster with %s, and suggests a remedy", (_what, more, text) => {
    const problem = joiningIdentity(config, [view(more)], ours);
    expect(problem).toMatch(text);
    expect(findBootstrapHint(problem as string)).toMatch(/litectl|upgrade/);
  });
});

describe("a joining member whose peers have different views of the membership", () => {
  const unaware = view({ members: [viewedMember(1n, url.a), viewedMember(2n, url.b)] });
  const refusing = view({ members: [viewedMember(1n, url.a), viewedMember(2n, url.b), viewedMember(3n, url.c)] });
  const removing = view({ members: [viewedMember(1n, url.a), viewedMember(2n, url.b)], removed: [3n] });

  it("joins if at least one peer has applied its addition", () => {
    for (const views of [
      [unaware, view()],
      [view(), unaware],
    ]) {
      expect(joiningIdentity(config, views, ours)).toEqual({ clusterId: 77n, memberId: 3n });
    }
  });

  it("is rejected if any peer reports it as already bootstrapped or removed, in any response order", () => {
    for (const views of [
      [view(), refusing],
      [refusing, view()],
    ]) {
      expect(joiningIdentity(config, views, ours)).toMatch(/member 3 has already been bootstrapped/);
    }
    for (const views of [
      [view(), removing],
      [removing, view()],
    ]) {
      expect(joiningIdentity(config, views, ours)).toMatch(/member 3 has been permanently removed/);
    }
  });

  it("uses the ID of the member that replaced a removed member at the same URL", () => {
    const readded = view({
      members: [viewedMember(1n, url.a), viewedMember(2n, url.b), { ...added, id: 4n }],
      removed: [3n],
    });
    for (const views of [
      [refusing, readded],
      [readded, view()],
      [view(), readded],
    ]) {
      expect(joiningIdentity(config, views, ours)).toEqual({ clusterId: 77n, memberId: 4n });
    }
  });
});

describe("an initial member", () => {
  const memberId = computeMemberId([url.c], "etcd-cluster");

  it("bootstraps if the other members do not list it, or list it as never started", () => {
    expect(newClusterProblem(config, view())).toBeUndefined();
    expect(
      newClusterProblem(config, view({ members: [viewedMember(memberId, url.c, { clientUrls: [] })] })),
    ).toBeUndefined();
  });

  it("does not bootstrap if it has lost its data or has been removed", () => {
    const members = [viewedMember(1n, url.a), viewedMember(memberId, url.c)];
    expect(newClusterProblem(config, view({ members }))).toBe(
      `member ${memberId.toString(16)} has already been bootstrapped`,
    );
    expect(newClusterProblem(config, view({ removed: [memberId] }))).toMatch(/permanently removed/);
  });
});
