/** The console where etcd 3.4 and 3.7 differ from the versions between them. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { createClient, type EtcdClient, op } from "../../src/client/index.js";
import { etcdIn, Member, residentLitecd } from "../support/member.js";
import { startEtcd37Gate } from "../support/network/etcd-3.7-gate.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { cacheDirectory } from "../support/settings.js";
import { type RunningConsole, startConsole } from "./console.js";

async function callApi({ origin, secret }: RunningConsole, route: string, payload: object): Promise<unknown> {
  const request = { method: "POST", headers: { "x-litectl-secret": secret }, body: JSON.stringify(payload) };
  return await (await fetch(`${origin}/${route}`, request)).json();
}

async function addUsers({ auth: { users, roles } }: EtcdClient): Promise<void> {
  await roles.add("visitor");
  await roles.grant("visitor", [
    { kind: "read", range: { prefix: "app/" } },
    { kind: "read", range: "motto" },
  ]);
  for (const name of ["root", "ada"]) await users.add(name, { password: "secret" });
  await users.grant("root", "root");
  await users.grant("ada", "visitor");
}

it.each([residentLitecd, etcdIn(realEtcdDirectory)])(
  "finds the readable keys of a lease without fetching values, if $name omits leases as etcd 3.7 does",
  async (program) => {
    await using member = await Member.create(program, ["--bcrypt-cost=4"]);
    await member.start();
    await using client = createClient({ endpoints: member.endpoint });
    const { id: lease } = await client.leases.grant(600, { keepAlive: false });
    // The keys fill several pages, of which one has no lease.
    const names = Array.from({ length: 600 }, (_, at) => `app/${String(at).padStart(3, "0")}`);
    for (let at = 0; at < names.length; at += 100)
      await client.txn({ then: names.slice(at, at + 100).map((key) => op.put(key, "v")) });
    const keys = ["app/000", "app/015", "app/599", "motto"];
    const value = "v".repeat(200_000);
    for (const key of [...keys, "other"]) await client.put(key, value, { lease });
    await addUsers(client);
    await client.auth.enable();
    let received = 0;
    using gate = await startEtcd37Gate(member.endpoint, (bytes) => (received += bytes));
    await using running = await startConsole(gate.endpoint, ["--user=ada:secret"]);
    expect(await callApi(running, "leases", {})).toMatchObject({ leases: [{ keys, hasHiddenKeys: true }] });
    expect(received).toBeLessThan(value.length);
  },
);

it("applies a user's write permissions on etcd 3.4 only if authentication is enabled", async () => {
  await using member = await Member.create(etcdIn(join(cacheDirectory, "etcd-3.4")), ["--bcrypt-cost=4"]);
  await member.start();
  await using client = createClient({ endpoints: member.endpoint });
  await addUsers(client);
  const permission = async () => {
    await using running = await startConsole(member.endpoint, ["--user=ada:secret", "--write"]);
    return await callApi(running, "rights", { kind: "prefix", name: "app/" });
  };
  expect(await permission()).toEqual({ writes: "all" });
  await client.auth.enable();
  expect(await permission()).toEqual({ writes: "none" });
});
