/** Tests which response sequences prove that two endpoints are separate stores, and which a single cluster can produce. */
import { expect, it } from "vitest";
import { proveSeparate, type StoreCalls } from "../../../src/base/revisions/separate-stores.js";

interface EndpointState {
  readonly id?: bigint;
  readonly revision?: bigint;
  readonly index?: bigint;
  readonly ids?: readonly bigint[];
  readonly version?: string;
}

/** A fake endpoint that returns one state per sample and then repeats the last state. */
function endpoint(...states: readonly EndpointState[]): StoreCalls {
  let sample = -1;
  const now = () => {
    const {
      id = 1n,
      revision = 5n,
      index = 9n,
      ids = [1n, 2n],
      version = "3.7.0",
    } = states[sample] ?? states.at(-1) ?? {};
    const members = ids.map((ID) => ({ ID, name: "", clientURLs: [] }));
    return { header: { clusterId: 7n, memberId: id, revision }, version, raftIndex: index, members };
  };
  return {
    memberList: async () => {
      sample++;
      return now();
    },
    status: async () => now(),
  };
}

const at = (...revisions: readonly bigint[]): StoreCalls => endpoint(...revisions.map((revision) => ({ revision })));
const down: StoreCalls = { memberList: async () => undefined, status: async () => undefined };

it.each<[string, StoreCalls, StoreCalls, boolean]>([
  ["one member id at two revisions", at(5n), at(6n), false],
  ["one member id at two indexes", endpoint({}), endpoint({ index: 3n }), false],
  ["one member id with two member lists", endpoint({}), endpoint({ ids: [1n] }), false],
  ["two members that each have a quorum alone", endpoint({ ids: [1n] }), endpoint({ id: 2n, ids: [2n] }), true],
  ["two current members at different revisions", endpoint({}), endpoint({ id: 2n, revision: 3n }), true],
])("detects %s", async (_title, one, other, linearizable) => {
  expect(await proveSeparate([one, other], linearizable)).toBeDefined();
});

it.each<[string, StoreCalls, StoreCalls, boolean]>([
  ["one member under load", at(1n, 3n, 5n), at(2n, 4n), false],
  ["a restore between two samples", at(9n, 2n, 2n), at(2n), false],
  ["a membership change between two samples", endpoint({}, { ids: [1n] }), endpoint({ ids: [1n] }), false],
  ["a lagging member behind a load balancer", endpoint({}), endpoint({ id: 2n, revision: 3n, ids: [2n] }), false],
  ["a lagging member of etcd 3.4", endpoint({}), endpoint({ id: 2n, revision: 3n, version: "3.4.23" }), true],
  ["a proxy that lists itself", endpoint({}), endpoint({ ids: [0n] }), false],
  ["a lagging member behind such a proxy", endpoint({}), endpoint({ id: 2n, revision: 3n, ids: [0n] }), true],
  ["an endpoint that is down", endpoint({}), down, false],
])("accepts %s", async (_title, one, other, linearizable) => {
  expect(await proveSeparate([one, other], linearizable)).toBeUndefined();
});
