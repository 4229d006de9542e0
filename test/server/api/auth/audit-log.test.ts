/** Audit log lines for user, role and membership changes and for failed logins. */
import { afterEach, describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import { systemClock } from "../../../../src/runtime/clock.js";
import { createLogger } from "../../../../src/runtime/logger.js";
import { startTestServer } from "../../../../src/server/testing/index.js";
import { memberId, useFixtures } from "../fixture.js";

const openFixture = useFixtures(afterEach);
const remote = "192.0.2.7:4711";

function capturedLog(format: "json" | "console" = "json") {
  const raw: string[] = [];
  const logger = createLogger({ level: "info", format, write: (line) => raw.push(line), now: () => new Date(0) });
  const take = () =>
    raw
      .splice(0)
      .map((line) => JSON.parse(line) as Record<string, unknown>)
      .filter(({ caller }) => caller === "audit")
      .map(({ ts: _ts, caller: _caller, ...rest }) => rest);
  return { raw, logger, take };
}

/** Returns a fixture with authentication enabled and root logged in. */
async function authenticated(format: "json" | "console" = "json") {
  const log = capturedLog(format);
  const timers: (() => void)[] = [];
  const after = (_delayMs: number, callback: () => void) => (timers.push(callback), () => undefined);
  const fixture = openFixture({ logger: log.logger, clock: { ...systemClock, after } });
  const { auth, cluster } = fixture.services;
  const from = (address: string, token?: string) => ({ ...fixture.context(undefined, token), remote: address });
  const anonymous = from(remote);
  await auth.userAdd({ name: "root", password: "secret", hashedPassword: "", options: undefined }, anonymous);
  await auth.userGrantRole({ user: "root", role: "root" }, anonymous);
  await auth.authEnable({}, anonymous);
  const { token } = await auth.authenticate({ name: "root", password: "secret" }, anonymous);
  const setup = log.raw.splice(0);
  const failLogin = (name: string, address = remote) =>
    expect(auth.authenticate({ name, password: "guess" }, from(address))).rejects.toThrow(/authentication failed/);
  const endWindow = (): void => timers.splice(0).forEach((callback) => callback());
  return { ...log, fixture, auth, cluster, anonymous, root: from(remote, token), setup, failLogin, endWindow };
}

const byRoot = { level: "info", "by-user": "root", "remote-addr": remote };

describe("the audit log", () => {
  it("records every user and role change with its caller, but no password, hash or token", async () => {
    const { auth, root, take, setup } = await authenticated();
    expect(setup.map((line) => JSON.parse(line).msg)).toEqual([
      "added a user",
      "granted a role to a user",
      "enabled authentication",
    ]);
    const keys = { key: Buffer.from("a"), rangeEnd: Buffer.from("b") };
    await auth.userAdd({ name: "ada", password: "one", hashedPassword: "", options: undefined }, root);
    await auth.userChangePassword({ name: "ada", password: "two", hashedPassword: "" }, root);
    await auth.roleAdd({ name: "ops" }, root);
    await auth.roleGrantPermission({ name: "ops", perm: { permType: 1, ...keys } }, root);
    await auth.userGrantRole({ user: "ada", role: "ops" }, root);
    await auth.userRevokeRole({ name: "ada", role: "ops" }, root);
    await auth.roleRevokePermission({ role: "ops", ...keys }, root);
    await auth.roleDelete({ role: "ops" }, root);
    await auth.userDelete({ name: "ada" }, root);
    await auth.authDisable({}, root);
    const [ada, ops, range] = [{ "user-name": "ada" }, { "role-name": "ops" }, { key: "a", "range-end": "b" }];
    expect(take()).toEqual(
      [
        { msg: "added a user", ...ada },
        { msg: "changed a password of a user", ...ada },
        { msg: "created a role", ...ops },
        { msg: "granted a permission to a role", ...ops, permission: "WRITE", ...range },
        { msg: "granted a role to a user", ...ada, ...ops },
        { msg: "revoked a role from a user", ...ada, ...ops },
        { msg: "revoked a permission on range", ...ops, ...range },
        { msg: "deleted a role", ...ops },
        { msg: "deleted a user", ...ada },
        { msg: "disabled authentication", level: "warn" },
      ].map((line) => ({ ...byRoot, ...line })),
    );
  });

  it("records every membership change", async () => {
    const { cluster, root, take } = await authenticated();
    await cluster.memberAdd({ peerURLs: ["http://a:1"], isLearner: true }, root);
    await cluster.memberPromote({ ID: 9n }, root);
    await cluster.memberUpdate({ ID: 9n, peerURLs: ["http://b:1"] }, root);
    await cluster.memberRemove({ ID: memberId }, root);
    expect(take()).toEqual([
      { ...byRoot, msg: "added member", "member-id": "9", "peer-urls": "http://a:1", "is-learner": true },
      { ...byRoot, msg: "promoted member", "member-id": "9" },
      { ...byRoot, msg: "updated member", "member-id": "9", "peer-urls": "http://b:1" },
      { ...byRoot, msg: "removed member", "member-id": memberId.toString(16), "member-name": "one" },
    ]);
  });

  it("omits rejected changes, and records changes with an unknown outcome, rate-limited except for administrators", async () => {
    const { fixture, auth, root, anonymous, take } = await authenticated();
    await expect(auth.userDelete({ name: "nobody" }, root)).rejects.toThrow(/not found/);
    await expect(auth.authDisable({}, anonymous)).rejects.toThrow(/user name is empty/);
    expect(take()).toEqual([]);
    fixture.replica.refusal = status.Timeout;
    for (const context of [root, root, anonymous, anonymous]) {
      await expect(auth.roleAdd({ name: "ops" }, context)).rejects.toThrow(/timed out/);
    }
    const lines = take();
    expect(lines.map((line) => line["by-user"])).toEqual(["root", "root", undefined]);
    expect(lines[0]).toMatchObject({ level: "warn", change: "created a role", error: status.Timeout.message });
  });

  it("records failed logins, omitting user names that do not exist", async () => {
    const { auth, root, failLogin, take } = await authenticated();
    await auth.userAdd({ name: "robot", password: "", hashedPassword: "", options: { noPassword: true } }, root);
    take();
    for (const name of ["root", "a password by mistake", "robot"]) await failLogin(name);
    const failed = { level: "warn", msg: "authentication failed", "remote-addr": remote };
    expect(take()).toEqual([
      { ...failed, "user-name": "root", reason: "invalid password" },
      { ...failed, reason: "unknown user" },
      { ...failed, "user-name": "robot", reason: "the user has no password" },
    ]);
  });

  it("limits failed logins per source and in total, and reports the suppressed ones when the window ends", async () => {
    const { failLogin, take, endWindow } = await authenticated();
    for (let port = 1; port <= 5; port++) await failLogin("root", `192.0.2.7:${port}`);
    expect(take()).toHaveLength(1);
    for (let host = 1; host <= 25; host++) await failLogin("root", `198.51.100.${host}:1`);
    expect(take()).toHaveLength(19);
    endWindow();
    expect(take()).toEqual([
      { level: "warn", msg: "suppressed repeated log lines", message: "authentication failed", suppressed: 10 },
    ]);
    await failLogin("root");
    endWindow();
    expect(take()).toMatchObject([{ msg: "authentication failed" }]);
  });

  it("logs a key that is not UTF-8 in hex", async () => {
    const { auth, root, take } = await authenticated();
    await auth.roleAdd({ name: "r" }, root);
    await auth.roleGrantPermission(
      { name: "r", perm: { permType: 0, key: Buffer.from("é"), rangeEnd: Buffer.of(0xff, 0x0a) } },
      root,
    );
    expect(take().at(-1)).toMatchObject({ key: "é", "range-end": "0xff0a" });
  });

  it("reports suppressed logins when the member stops", async () => {
    const { logger, take } = capturedLog();
    await using server = await startTestServer({ logger, auth: true });
    const login = { method: "POST", body: '{"name":"root","password":"wrong"}' };
    for (let count = 0; count < 3; count++) await fetch(`${server.endpoints[0]}/v3/auth/authenticate`, login);
    await server.close();
    // On a slow machine, a rate-limit window may end between the logins.
    const failures = take().filter(({ msg, message = msg }) => message === "authentication failed");
    expect(failures.reduce((sum, { suppressed = 1 }) => sum + Number(suppressed), 0)).toBe(3);
  });

  it.each(["json", "console"] as const)("keeps any name on one short line in the %s format", async (format) => {
    const { auth, root, raw } = await authenticated(format);
    const name = 'x"}\n\r\u001b[2K\u009b\u0085\u2028\u202e{"msg":"forged"}';
    await auth.roleAdd({ name }, root);
    await auth.roleAdd({ name: "x".repeat(100_000) }, root);
    const [odd = "", long = ""] = raw;
    expect(odd).toMatch(/^[\t -~]+\n$/);
    expect(JSON.parse(odd.slice(odd.indexOf("{")))["role-name"]).toBe(name);
    expect(long.length).toBeLessThan(1000);
  });

  it("records the client's address for gRPC and JSON gateway requests", async () => {
    const { logger, take } = capturedLog();
    await using server = await startTestServer({ logger });
    await server.client().raw.auth.roleAdd({ name: "grpc" });
    await fetch(`${server.endpoints[0]}/v3/auth/role/add`, { method: "POST", body: '{"name":"json"}' });
    const address = expect.stringMatching(/^127\.0\.0\.1:\d+$/) as string;
    expect(take()).toEqual(
      ["grpc", "json"].map((name) => ({
        level: "info",
        msg: "created a role",
        "role-name": name,
        "remote-addr": address,
      })),
    );
  });
});
