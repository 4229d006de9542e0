/** Watches of users who lose their permission, through the SDK, with and without the gRPC proxy. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { createClient } from "../../src/client/index.js";
import type { CallExtras } from "../support/clients/raw-client.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import { bytes, create, type ProxyFixture, startProxyFixture, watching } from "./fixture.js";

/** Returns a function that reads the next event. */
async function watch(endpoints: string, username?: string): Promise<() => Promise<unknown>> {
  const client = createClient({
    endpoints,
    ...(username === undefined ? {} : { auth: { username, password: "p" } }),
  });
  onTestFinished(() => client.close());
  const watcher = client.watch("k");
  await watcher.started;
  const events = watcher[Symbol.asyncIterator]();
  return async () => (await events.next()).value?.events[0]?.kv;
}

onLitecdCluster("a watch", (target) => {
  let fixture: ProxyFixture;
  let root: CallExtras = {};
  beforeAll(async () => {
    fixture = await startProxyFixture(target);
    await fixture.direct.roleAdd({ name: "reader" });
    await fixture.direct.roleGrantPermission({ name: "reader", perm: { permType: 0, key: bytes("k") } });
    await addUser("root", "root");
  });
  afterAll(() => fixture[Symbol.asyncDispose]());

  async function addUser(name: string, role = "reader"): Promise<void> {
    await fixture.direct.userAdd({ name, password: "p" }, root);
    await fixture.direct.userGrantRole({ user: name, role }, root);
  }

  const put = (value: string) => fixture.direct.put({ key: bytes("k"), value: bytes(value) }, root);

  // This must be the first test, because it enables authentication.
  it("resumes after authentication is enabled only if its client can log in", async () => {
    const endpoints = [fixture.member.endpoint, fixture.proxy.endpoint];
    const anonymous = await Promise.all(endpoints.map((endpoint) => watch(endpoint)));
    const known = await Promise.all(endpoints.map((endpoint) => watch(endpoint, "root")));
    const stream = await watching(fixture.client, "p/");
    await fixture.direct.authEnable();
    root = { metadata: { token: (await fixture.direct.authenticate({ name: "root", password: "p" })).token } };
    await put("first");
    for (const next of anonymous) await expect(next()).rejects.toMatchObject({ code: "UserEmpty" });
    for (const next of known) expect(await next()).toMatchObject({ value: "first" });
    // The proxy cancels the watch, as a member does, and does not end the stream.
    expect(await stream.next()).toMatchObject({
      canceled: true,
      cancelReason: expect.stringContaining("name is empty"),
    });
  });

  it("releases its id at the proxy when it is cancelled", async () => {
    await addUser("ada");
    const { token } = await fixture.direct.authenticate({ name: "ada", password: "p" });
    const stream = fixture.client.watch({ metadata: { token } });
    const start = () => create(stream, "k/", { key: bytes("k"), rangeEnd: bytes(""), watchId: 7n });
    expect(await start()).toMatchObject({ created: true, canceled: false });
    await fixture.direct.userRevokeRole({ name: "ada", role: "reader" }, root);
    expect(await stream.next()).toMatchObject({ watchId: 7n, canceled: true });
    await fixture.direct.userGrantRole({ user: "ada", role: "reader" }, root);
    expect(await start()).toMatchObject({ watchId: 7n, created: true, canceled: false });
  });

  it.each(["member", "proxy"] as const)("at the %s fails for revoked users only", async (via) => {
    const users = ["first", "kept", "last"].map((name) => `${name}-${via}`);
    const watches: (() => Promise<unknown>)[] = [];
    for (const name of users) {
      await addUser(name);
      watches.push(await watch(fixture[via].endpoint, name));
    }
    const [first, kept, last] = watches;
    await fixture.direct.userRevokeRole({ name: `last-${via}`, role: "reader" }, root);
    await put("one");
    await expect(last?.()).rejects.toMatchObject({ code: "PermissionDenied" });
    expect([await first?.(), await kept?.()]).toMatchObject([{ value: "one" }, { value: "one" }]);

    await fixture.direct.userDelete({ name: `first-${via}` }, root);
    // A new password invalidates the token, as an expiry does.
    await fixture.direct.userChangePassword({ name: `kept-${via}`, password: "other" }, root);
    await put("two");
    await expect(first?.()).rejects.toMatchObject({ code: "PermissionDenied" });
    expect(await kept?.()).toMatchObject({ value: "two" });
  });
});
