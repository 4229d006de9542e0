/** Conformance: the Cluster service on a single-member cluster. Multi-member tests are in test/cluster. */

import { createHash } from "node:crypto";
import { expect } from "vitest";
import { status } from "../../proto/status.js";
import type { Context } from "./context.js";
import { conformance } from "./harness.js";
import { getHeader } from "./message-builders.js";

const BAD_URLS: readonly (readonly string[])[] = [
  [],
  [""],
  ["bad"],
  ["http://host"],
  ["http://host:1/path"],
  ["ftp://host:2380"],
  ["host:2380"],
  ["http://host:2380", "bad"],
];

async function onlyMember(t: Context) {
  const [member] = (await t.client.memberList()).members;
  if (member === undefined) throw new Error("the member list is empty");
  return member;
}

/** Derives an ID as etcd does: the first eight bytes of the SHA-1 of `parts`. */
function deriveId(...parts: readonly (string | Buffer)[]): bigint {
  const sum = createHash("sha1");
  for (const part of parts) sum.update(part);
  return sum.digest().readBigUInt64BE(0);
}

conformance("Member list", (test) => {
  test("contains the only member with its name and URLs", async (t) => {
    const { members } = await t.client.memberList();
    expect(members).toHaveLength(1);
    expect(members[0]).toMatchObject({ name: expect.stringMatching(/./), isLearner: false });
    expect(members[0]?.peerURLs[0]).toMatch(/^http:\/\//);
    expect(members[0]?.clientURLs[0]).toMatch(/^http:\/\//);
  });

  test("the member ID matches the response header", async (t) => {
    const { header, ID } = { ...(await t.client.memberList()), ...(await onlyMember(t)) };
    expect(ID).not.toBe(0n);
    expect(header?.memberId).toBe(ID);
  });

  test("returns the same members whether or not it is linearizable", async (t) => {
    const local = await t.client.memberList({ linearizable: false });
    const linearizable = await t.client.memberList({ linearizable: true });
    expect(linearizable.members).toEqual(local.members);
  });

  test("the header has no revision", async (t) => {
    await t.put("a");
    const header = getHeader(await t.client.memberList());
    expect(header.revision).toBe(0n);
    expect(header.raftTerm).toBeGreaterThan(0n);
    expect(header.clusterId).not.toBe(0n);
  });

  test("derives the member ID from the peer URLs and the token, and the cluster ID from the member IDs", async (t) => {
    const { ID, peerURLs } = await onlyMember(t);
    expect(ID).toBe(deriveId([...peerURLs].toSorted((a, b) => (a < b ? -1 : 1)).join(""), "etcd-cluster"));
    const bytes = Buffer.alloc(8);
    bytes.writeBigUInt64BE(ID);
    expect(getHeader(await t.client.memberList()).clusterId).toBe(deriveId(bytes));
  });
});

conformance("Member add", (test) => {
  for (const peerURLs of BAD_URLS) {
    test(`rejects the peer URLs ${JSON.stringify(peerURLs)}`, async (t) => {
      await t.rejects(t.client.memberAdd({ peerURLs: [...peerURLs] }), status.MemberBadURLs);
      await t.rejects(t.client.memberAdd({ peerURLs: [...peerURLs], isLearner: true }), status.MemberBadURLs);
    });
  }

  test("rejects the peer URL of an existing member", async (t) => {
    const { peerURLs } = await onlyMember(t);
    await t.rejects(t.client.memberAdd({ peerURLs }), status.PeerURLExist);
    await t.rejects(t.client.memberAdd({ peerURLs, isLearner: true }), status.PeerURLExist);
    expect((await t.client.memberList()).members).toHaveLength(1);
  });
});

conformance("Member add to a single-member cluster", (test) => {
  const [second, third] = ["http://127.0.0.1:11", "http://127.0.0.1:12"];

  test(
    "accepts a second member, and rejects a third with code UNKNOWN until the second has started",
    async (t) => {
      const { member, members, header } = await t.client.memberAdd({ peerURLs: [second] });
      expect(member).toMatchObject({ name: "", peerURLs: [second], clientURLs: [], isLearner: false });
      expect(members.map(({ peerURLs }) => peerURLs[0])).toContain(second);
      expect(getHeader({ header }).revision).toBe(0n);
      await t.rejects(t.client.memberAdd({ peerURLs: [third] }), status.MemberNotEnoughStarted);
    },
    { fresh: true },
  );

  test(
    "accepts only one learner, and does not promote it before it has started",
    async (t) => {
      const { member } = await t.client.memberAdd({ peerURLs: [second], isLearner: true });
      await t.rejects(t.client.memberAdd({ peerURLs: [third], isLearner: true }), status.TooManyLearners);
      await t.rejects(t.client.memberPromote({ ID: member?.ID ?? 0n }), status.LearnerNotReady);
      await t.rejects(t.client.moveLeader({ targetID: member?.ID ?? 0n }), status.BadLeaderTransferee);
      const { members } = await t.client.memberRemove({ ID: member?.ID ?? 0n });
      expect(members).toHaveLength(1);
      await t.rejects(t.client.memberRemove({ ID: member?.ID ?? 0n }), status.MemberNotFound);
    },
    { fresh: true },
  );
});

conformance("Member remove, update and promote", (test) => {
  for (const ID of [0n, 12345n, 2n ** 64n - 1n]) {
    test(`reject the unknown member ${ID}`, async (t) => {
      await t.rejects(t.client.memberRemove({ ID }), status.MemberNotFound);
      await t.rejects(t.client.memberPromote({ ID }), status.MemberNotFound);
      const peerURLs = ["http://127.0.0.1:12380"];
      await t.rejects(t.client.memberUpdate({ ID, peerURLs }), status.MemberNotFound);
    });
  }

  test("remove rejects the only voter with code UNKNOWN", async (t) => {
    const { ID } = await onlyMember(t);
    await t.rejects(t.client.memberRemove({ ID }), status.MemberNotEnoughStarted);
    expect((await t.client.memberList()).members).toHaveLength(1);
  });

  test("promote rejects a voter", async (t) => {
    const { ID } = await onlyMember(t);
    await t.rejects(t.client.memberPromote({ ID }), status.MemberNotLearner);
  });

  for (const peerURLs of BAD_URLS) {
    test(
      `update rejects the peer URLs ${JSON.stringify(peerURLs)}`,
      async (t) => {
        const { ID } = await onlyMember(t);
        await t.rejects(t.client.memberUpdate({ ID, peerURLs: [...peerURLs] }), status.MemberBadURLs);
        await t.put("a");
      },
      { oursOnly: "etcd accepts any string, then crashes on every restart if it cannot parse it" },
    );
  }
});
