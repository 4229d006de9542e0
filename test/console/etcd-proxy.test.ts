/** The change history and the console's health behind `etcd grpc-proxy`, which ignores progress requests and hides the members. */
import { describe, expect, it } from "vitest";
import { isEtcdProxy } from "../../src/admin/changes/replay-through-proxy.js";
import { mapConcurrently } from "../../src/base/async/map-concurrently.js";
import { createClient } from "../../src/client/index.js";
import { litectl } from "../cli/captured.js";
import { etcdIn, litecd, Member, type Program, residentLitecd } from "../support/member.js";
import { ProxyProcess } from "../support/proxy-process.js";
import { realEtcdDirectory, startEtcd } from "../support/real-etcd.js";
import { type RunningConsole, startConsole } from "./console.js";

const etcd = etcdIn(realEtcdDirectory);

async function start(flags: readonly string[] = [], program: Program = etcd) {
  const member = await startEtcd(["--bcrypt-cost=4"]);
  const proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${member.endpoint}`, ...flags], program);
  const client = createClient({ endpoints: member.endpoint });
  const history = (...args: string[]) => litectl([`--endpoints=${proxy.endpoint}`, "history", "--prefix", ...args]);
  const addUsers = async (): Promise<void> => {
    await client.auth.roles.add("visitor");
    await client.auth.roles.grant("visitor", [{ kind: "read", range: { prefix: "p/" } }]);
    for (const name of ["root", "ada"]) await client.auth.users.add(name, { password: "secret" });
    await client.auth.users.grant("root", "root");
    await client.auth.users.grant("ada", "visitor");
    await client.auth.enable();
  };
  const dispose = async (): Promise<void> => {
    await client.close();
    await proxy[Symbol.asyncDispose]();
    await member.dispose();
  };
  return { member, proxy, client, history, addUsers, [Symbol.asyncDispose]: dispose };
}

async function callApi({ origin, secret }: RunningConsole, route: string, payload: object): Promise<unknown> {
  const request = { method: "POST", headers: { "x-litectl-secret": secret }, body: JSON.stringify(payload) };
  return await (await fetch(`${origin}/${route}`, request)).json();
}

describe("history --prefix behind etcd's proxy", () => {
  it.each([[[]], [["--advertise-client-url="]]])(
    "ends although the last write is elsewhere, with %j",
    async (flags) => {
      await using setup = await start(flags);
      expect(await setup.history("p/")).toMatchObject({ exitCode: 0, stdout: "" });
      for (const key of ["p/a", "p/b", "q"]) await setup.client.put(key, "1");
      await setup.client.delete("p/b");
      await setup.client.delete("q");
      const [first, last] = [
        "revision 2: created p/a\n  +1\nrevision 3: created p/b\n  +1\n",
        "revision 5: deleted p/b\n  -1\n",
      ];
      expect(await setup.history("p/", "--values")).toEqual({ exitCode: 0, stdout: first + last, stderr: "" });
      await setup.client.raw.kv.compact({ revision: 4n, physical: true });
      expect(await setup.history("p/", "--values")).toMatchObject({
        exitCode: 0,
        stdout: expect.stringMatching(`^compacted at revision 4: .*\n${first.replaceAll("+", "\\+")}${last}$`),
      });
    },
  );

  it("also ends the history of one deleted key", async () => {
    await using setup = await start();
    await setup.client.put("a", "1");
    await setup.client.delete("a");
    await setup.client.put("q", "1");
    expect(await litectl([`--endpoints=${setup.proxy.endpoint}`, "history", "a"])).toEqual({
      exitCode: 0,
      stdout: "revision 2: created\n1\nrevision 3: deleted\n",
      stderr: "",
    });
  });

  it("lists a long history completely while other clients watch the same keys", async () => {
    await using setup = await start();
    await mapConcurrently(Array.from({ length: 2_500 }), () => setup.client.put("p/a", ""));
    await using other = createClient({ endpoints: setup.proxy.endpoint });
    await Promise.all([other.watch({ all: true }).started, other.watch({ prefix: "p/" }).started]);
    const { exitCode, stdout } = await setup.history("p/", "-w", "json");
    expect([exitCode, stdout.trimEnd().split("\n").length]).toEqual([0, 2_500]);
  });

  it("names the proxy if the user may not read all keys", async () => {
    await using setup = await start();
    for (const key of ["p/a", "q"]) await setup.client.put(key, "1");
    await setup.addUsers();
    expect(await setup.history("p/", "--user=root:secret")).toMatchObject({ exitCode: 0, stderr: "" });
    expect(await setup.history("p/", "--user=ada:secret")).toEqual({
      exitCode: 1,
      stdout: "",
      stderr: expect.stringContaining("etcd's gRPC proxy: this requires permission to read all keys; set --endpoints"),
    });
  });

  it("names the proxy if its namespace hides the last revision", async () => {
    await using setup = await start(["--namespace=team/"]);
    await setup.client.put("team/p/a", "1");
    expect(await setup.history("p/", "--values")).toMatchObject({
      exitCode: 0,
      stdout: "revision 2: created p/a\n  +1\n",
    });
    await setup.client.put("q", "1");
    expect(await setup.history("p/")).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("etcd's gRPC proxy: revision 3 did not arrive within 5s"),
    });
  });

  it("does not mistake a member or litecd's proxy for etcd's proxy", async () => {
    await using setup = await start([], litecd);
    const own = await Member.create(residentLitecd);
    try {
      await own.start();
      for (const { endpoint } of [setup.member, setup.proxy, own]) {
        await using client = createClient({ endpoints: endpoint });
        expect(await isEtcdProxy({ client, intervals: [], options: {} })).toBe(false);
      }
    } finally {
      await own.dispose();
    }
    for (const key of ["p/a", "q"]) await setup.client.put(key, "1");
    await setup.addUsers();
    expect(await setup.history("p/", "--user=ada:secret")).toMatchObject({ exitCode: 0, stderr: "" });
  });
});

it("the console lists changes behind etcd's proxy, and reports only real problems", async () => {
  await using setup = await start();
  for (const key of ["p/a", "q"]) await setup.client.put(key, "1");
  await using running = await startConsole(setup.proxy.endpoint);
  const expectAlerts = (troubles: readonly object[]) =>
    expect
      .poll(() => callApi(running, "news", { below: "" }), { timeout: 30_000 })
      .toMatchObject({ health: { troubles } });
  await expectAlerts([]);
  expect(await callApi(running, "changes", { prefix: "p/" })).toMatchObject({ changes: [{ key: "p/a" }] });
  expect(await callApi(running, "cluster", { since: 0 })).toMatchObject({
    members: [],
    note: expect.stringContaining("gRPC proxy"),
  });
  const { memberId: memberID } = (await setup.client.put("q", "2")).header;
  await setup.client.raw.maintenance.alarm({ action: 1, alarm: 1, memberID });
  await expectAlerts([{ what: expect.stringMatching(/has an active NOSPACE alarm/) }]);
  await setup.member.dispose();
  await expectAlerts([{ level: "critical", what: expect.stringMatching(/^The gRPC proxy responds, but/) }]);
});
