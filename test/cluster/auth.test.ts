/** Conformance: three members share one auth store, so tokens, grants and revocations apply on all of them. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { status } from "../../proto/status.js";
import { type CallExtras, type RawClient, rawClient } from "../support/clients/raw-client.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onClusterTargets } from "../support/cluster-targets.js";

const key = Buffer.from("a");
const perm = { permType: 2 as const, key };

function errorDetails(error: { readonly details: string }): string {
  return error.details;
}

onClusterTargets("authentication in a cluster", ({ program, flags, isEtcd35 }) => {
  let cluster: Cluster;
  let clients: readonly RawClient[];
  beforeAll(async () => {
    cluster = await Cluster.start({ program, size: 3, flags: [...flags, ...quickTicks, "--bcrypt-cost=4"] });
    clients = cluster.endpoints.map((endpoint) => rawClient(endpoint));
    const [first] = clients;
    if (first === undefined) throw new Error("the cluster has no member");
    for (const name of ["root", "alice", "bob"]) await first.userAdd({ name, password: name });
    await first.userGrantRole({ user: "root", role: "root" });
    await first.roleAdd({ name: "r" });
    await first.roleGrantPermission({ name: "r", perm });
    for (const user of ["alice", "bob"]) await first.userGrantRole({ user, role: "r" });
    await first.authEnable();
    // A member that rejects this linearizable read has applied AuthEnable.
    for (const client of clients) await expect(client.range({ key })).rejects.toMatchObject({ code: 3 });
  });
  afterAll(async () => {
    for (const client of clients) client.close();
    await cluster.dispose();
  });

  /** Authenticates at one member. On etcd 3.5, also waits until the other members accept the token. */
  async function login(at: number, user: string, password = user): Promise<CallExtras> {
    const { token } = (await clients[at]?.authenticate({ name: user, password })) ?? {};
    const caller = { metadata: { token: token ?? "" } };
    if (isEtcd35) {
      await expect.poll(() => readOnEachMember(caller)).not.toContain(status.InvalidAuthToken.message);
    }
    return caller;
  }

  /** Returns each member's outcome of a serializable read, which involves no other member. */
  async function readOnEachMember(caller: CallExtras): Promise<string[]> {
    const reads = clients.map((client) => client.range({ key, serializable: true }, caller));
    return (await Promise.allSettled(reads)).map((one) =>
      one.status === "fulfilled" ? "ok" : String(one.reason.details),
    );
  }

  it("a token is immediately valid on every member, whichever member issued it", async () => {
    for (const at of [0, 1, 2]) {
      const alice = await login(at, "alice");
      expect(await readOnEachMember(alice)).toEqual(["ok", "ok", "ok"]);
      for (const client of clients) await client.put({ key, value: Buffer.from("v") }, alice);
    }
  });

  it("a password change invalidates that user's tokens on every member, and no others", async () => {
    const [root, bob, alice] = [await login(0, "root"), await login(1, "bob"), await login(2, "alice")];
    await clients[1]?.userChangePassword({ name: "bob", password: "new" }, root);
    for (const client of clients) {
      // The read is linearizable, so this member has applied the change.
      await expect(client.range({ key }, bob)).rejects.toMatchObject({ details: status.InvalidAuthToken.message });
    }
    expect(await readOnEachMember(alice)).toEqual(["ok", "ok", "ok"]);
    expect(await readOnEachMember(await login(2, "bob", "new"))).toEqual(["ok", "ok", "ok"]);
  });

  it("revoking and granting a role take effect on every member", async () => {
    const [root, alice] = [await login(0, "root"), await login(1, "alice")];
    await clients[2]?.userRevokeRole({ name: "alice", role: "r" }, root);
    const denied = { details: status.PermissionDenied.message };
    for (const client of clients) {
      // Do a linearizable read first. A lagging member would reject the put's auth revision as outdated.
      await expect(client.range({ key }, alice)).rejects.toMatchObject(denied);
      await expect(client.put({ key }, alice)).rejects.toMatchObject(denied);
    }
    expect(await readOnEachMember(alice)).toEqual(Array.from({ length: 3 }, () => status.PermissionDenied.message));
    await clients[0]?.userGrantRole({ user: "alice", role: "r" }, root);
    for (const client of clients) await client.range({ key }, alice);
  });

  it("membership changes require root on both the leader and the followers", async () => {
    const [root, alice] = [await login(0, "root"), await login(1, "alice")];
    for (const client of clients) {
      const messages: string[] = [];
      for (const caller of [root, alice, {}]) {
        // Send them one at a time: etcd 3.5 does not respond to some concurrent membership changes.
        for (const change of [client.memberPromote, client.memberUpdate, client.memberRemove]) {
          const refused = await change({ ID: 1n, peerURLs: ["http://127.0.0.1:1"] }, caller).catch(errorDetails);
          messages.push(typeof refused === "string" ? refused : "succeeded");
        }
      }
      const expected = [status.MemberNotFound, status.PermissionDenied, status.UserEmpty];
      expect(messages).toEqual(expected.flatMap(({ message }) => [message, message, message]));
    }
  });

  it("a restarted member catches up on auth changes, and the other members still accept the tokens that it issued", async () => {
    const [token, root] = [await login(2, "alice"), await login(0, "root")];
    const third = cluster.member(3);
    await third.end("SIGTERM");
    await clients[0]?.userAdd({ name: "carol", password: "carol" }, root);
    await clients[0]?.userGrantRole({ user: "carol", role: "r" }, root);
    await third.start();
    const carol = await login(2, "carol");
    expect(await readOnEachMember(carol)).toEqual(["ok", "ok", "ok"]);
    // The token was issued before the restart. The other two members did not restart, so they still accept it.
    await clients[0]?.range({ key }, token);
  });
});
