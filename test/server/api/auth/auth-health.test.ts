/** The Auth service while authentication is disabled, and the Health service. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { HealthCheckResponse_ServingStatus as Serving } from "../../../../proto/gen/etcd/health.js";
import { status } from "../../../../proto/status.js";
import { WakeUp } from "../../../../src/base/async/wake-up.js";
import { clusterId, memberId, useFixtures } from "../fixture.js";
import { bytes, like, next, open } from "../wire.js";

const openFixture = useFixtures(afterEach);
const header = { clusterId, memberId, revision: 1n, raftTerm: 2n };

describe("the Auth service with authentication disabled", () => {
  it("reports that authentication is disabled, and accepts AuthDisable", async () => {
    const { services, context } = openFixture();
    expect(await services.auth.authStatus({}, context())).toEqual({ header, enabled: false, authRevision: 1n });
    expect(await services.auth.authDisable({}, context())).toEqual({ header });
  });

  it("rejects AuthEnable without a root user, and rejects Authenticate after a read barrier", async () => {
    const { services, context, replica } = openFixture();
    await expect(services.auth.authEnable({}, context())).rejects.toMatchObject(like(status.RootUserNotExist));
    const login = () => services.auth.authenticate({ name: "root", password: "p" }, context());
    await expect(login()).rejects.toMatchObject(like(status.AuthNotEnabled));
    expect(replica.barriers).toBe(1);
    replica.refusal = status.Timeout;
    await expect(login()).rejects.toMatchObject(like(status.Timeout));
  });

  it("returns empty lists, and not-found errors for users and roles", async () => {
    const { services, context } = openFixture();
    const { auth } = services;
    expect(await auth.userList({}, context())).toEqual({ header, users: [] });
    expect(await auth.roleList({}, context())).toEqual({ header, roles: [] });
    const name = "alice";
    for (const call of [
      () => auth.userGet({ name }, context()),
      () => auth.userDelete({ name }, context()),
      () => auth.userChangePassword({ name, password: "p", hashedPassword: "" }, context()),
      () => auth.userGrantRole({ user: name, role: "r" }, context()),
      () => auth.userRevokeRole({ name, role: "r" }, context()),
    ]) {
      await expect(call()).rejects.toMatchObject(like(status.UserNotFound));
    }
    for (const call of [
      () => auth.roleGet({ role: "r" }, context()),
      () => auth.roleDelete({ role: "r" }, context()),
      () => auth.roleRevokePermission({ role: "r", key: bytes("a"), rangeEnd: bytes("") }, context()),
    ]) {
      await expect(call()).rejects.toMatchObject(like(status.RoleNotFound));
    }
  });

  it("rejects an empty user or role name", async () => {
    const { services, context } = openFixture();
    const { auth } = services;
    const user = (name: string) =>
      auth.userAdd({ name, password: "p", options: undefined, hashedPassword: "" }, context());
    await expect(user("")).rejects.toMatchObject(like(status.UserEmpty));
    await expect(auth.roleAdd({ name: "" }, context())).rejects.toMatchObject(like(status.RoleEmpty));
  });

  it("validates a permission before it looks up the role", async () => {
    const { services, context } = openFixture();
    const grant = (key: string | undefined, rangeEnd = "") => {
      const perm = key === undefined ? undefined : { permType: 0 as const, key: bytes(key), rangeEnd: bytes(rangeEnd) };
      return services.auth.roleGrantPermission({ name: "r", perm }, context());
    };
    await expect(grant(undefined)).rejects.toMatchObject(like(status.PermissionNotGiven));
    await expect(grant("")).rejects.toMatchObject(like(status.InvalidAuthMgmt));
    await expect(grant("b", "a")).rejects.toMatchObject(like(status.InvalidAuthMgmt));
    await expect(grant("b", open)).rejects.toMatchObject(like(status.RoleNotFound));
  });
});

describe("the Health service", () => {
  it("reports the status of the whole server, and rejects other service names", async () => {
    const { services, context } = openFixture();
    expect(await services.health.check({ service: "" }, context())).toEqual({ status: 1 });
    const other = services.health.check({ service: "etcdserverpb.KV" }, context());
    await expect(other).rejects.toMatchObject(like(status.HealthServiceUnknown));
  });

  it.each([
    ["", 1],
    ["other", 3],
  ])("streams the status of service %j until the caller cancels", async (service, serving) => {
    const { services, context } = openFixture();
    const abort = new AbortController();
    const stream = services.health.watch({ service }, context(abort.signal))[Symbol.asyncIterator]();
    expect(await next(stream)).toEqual({ status: serving });
    const ending = stream.next();
    abort.abort();
    await expect(ending).rejects.toMatchObject(like(status.Canceled));
  });

  it("reports NOT_SERVING during defragmentation if stopServingOnDefrag is set", async () => {
    const limits = { stopServingOnDefrag: true };
    const { services, context, replica } = openFixture({ limits });
    const abort = new AbortController();
    const stream = services.health.watch({ service: "" }, context(abort.signal))[Symbol.asyncIterator]();
    expect(await next(stream)).toEqual({ status: Serving.SERVING });
    const end = new WakeUp();
    vi.spyOn(replica.maintenance, "defragment").mockReturnValue(end.wait());
    const defragmented = services.maintenance.defragment({}, context());
    expect(await next(stream)).toEqual({ status: Serving.NOT_SERVING });
    expect(await services.health.check({ service: "" }, context())).toEqual({ status: Serving.NOT_SERVING });
    end.wake();
    await defragmented;
    expect(await next(stream)).toEqual({ status: Serving.SERVING });
    abort.abort();
  });
});
