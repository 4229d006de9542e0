/** The read that shows whether a member is in the quorum. */
import { expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { timeRead } from "../../../src/admin/members/member-reachability.js";
import { createClient } from "../../../src/client/index.js";
import { TransportError } from "../../../src/client/transport/transport.js";
import { FakeCluster } from "../../client/fake-cluster.js";

it("is repeated if permissions change meanwhile, but not if there is no leader", async () => {
  const transport = new FakeCluster(["a"]);
  await using client = createClient({ endpoints: "a", transport });
  const readAfter = ({ message, code }: { message: string; code: number }) => {
    transport.member("a").failures.push(new TransportError(message, { grpcStatus: code, sent: true }));
    return timeRead({ cluster: { client, at: () => ({}) }, timeoutMs: 30_000 } as never, "a");
  };
  await expect(readAfter(status.AuthOldRevision)).resolves.toBeTypeOf("number");
  await expect(readAfter(status.NoLeader)).rejects.toMatchObject({ code: "NoLeader" });
});
