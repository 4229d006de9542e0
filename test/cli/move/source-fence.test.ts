/** Which sources on etcd 3.5 keep their permission checks under the fence. */
import { expect, it } from "vitest";
import type { MovingCluster } from "../../../src/cli/transfer/move-cluster/moving-cluster.js";
import { checkSourceFence } from "../../../src/cli/transfer/move-cluster/source-fence.js";

const status = async (_: unknown, endpoint: string) => {
  const [cluster = "", member, version] = endpoint.split("/");
  if (member === undefined) throw new Error("refused");
  return { header: { clusterId: BigInt(cluster), memberId: BigInt(member) }, version };
};
const memberList = async () => ({ header: { clusterId: 7n }, members: [{ ID: 1n }, { ID: 2n }] });

/** Two members with authentication. An endpoint is "CLUSTER/MEMBER/VERSION", or "down". */
function sourceAt(endpoints: readonly string[]): MovingCluster {
  return {
    fence: { canSeal: async () => false, isFragile: async () => true },
    raw: { auth: { authenticate: async () => ({}) }, cluster: { memberList }, maintenance: { status } },
    session: { endpoints, at: (endpoint: string) => endpoint, deadline: () => ({}) },
    call: () => ({}),
  } as unknown as MovingCluster;
}

const check = (...endpoints: string[]) => checkSourceFence(sourceAt(endpoints), { fences: [], others: [] }, false);

it.for(["7/2/3.5.36", "7/2/3.5.100", "7/2/3.6.0"])(
  "accepts 3.5.36 beside %s, and still needs NOSPACE",
  async (other) => {
    expect(await check("7/1/3.5.36", other)).toMatchObject({ isFragile: true });
  },
);

it.for(["7/2/3.5.35", "7/2/3.5.9", "7/2/3.5.36-rc.0", "7/1/3.5.36", "8/2/3.5.36", "down"])(
  "refuses 3.5.36 beside %s",
  async (other) => {
    await expect(check("7/1/3.5.36", other)).rejects.toThrow("--trusted-clients");
  },
);
