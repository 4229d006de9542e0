/** The comparison of endpoints in `doctor`, while its other requests are in flight. */
import { setImmediate } from "node:timers/promises";
import { expect, it } from "vitest";
import type { ConnectedCluster } from "../../../src/admin/connected-cluster.js";
import { findSeparateStores } from "../../../src/admin/health/separate-stores.js";

it("is not misled by a login that would advance the other store's log during the comparison", async () => {
  const indexes = [5n, 5n];
  let finishLogin: (() => void) | undefined;
  const login = new Promise<void>((resolve) => (finishLogin = resolve)).then(() => (indexes[1] = 6n));
  const header = { clusterId: 1n, memberId: 1n, revision: 1n };
  const status = async (_: unknown, store: number) => {
    void setImmediate().then(finishLogin);
    return { header, raftIndex: indexes[store] };
  };
  const leaseRevoke = async () => {
    indexes[0] = 6n;
    await login;
  };
  const cluster = {
    client: { raw: { maintenance: { status }, cluster: { memberList: async () => ({}) }, lease: { leaseRevoke } } },
    at: Number,
    web: () => ({ url: "http://127.0.0.1" }),
    deadline: () => ({ timeoutMs: 1000 }),
  } as unknown as ConnectedCluster;
  expect(await findSeparateStores(cluster, ["0", "1"], login)).toMatchObject([{ endpoints: ["0", "1"] }]);
});
