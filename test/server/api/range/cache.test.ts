/** The Range response cache: hits for identical requests, invalidation on writes, permission checks and size limits. */

import { afterEach, describe, expect, it } from "vitest";
import { status, WireError } from "../../../../proto/status.js";
import { systemClock } from "../../../../src/runtime/clock.js";
import type { ObservedRead } from "../../../../src/server/api/dependencies.js";
import { RangeResponseCache, readCached } from "../../../../src/server/api/range/cache.js";
import { anonymousCaller, serverCaller } from "../../../../src/server/state/auth/auth-types.js";
import { Encoded } from "../../../../src/serving/grpc/handler-types.js";
import { useFixtures } from "../fixture.js";
import { like, put, range } from "../wire.js";

const openFixture = useFixtures(afterEach);
const responseOfSize = (bytes: number): Encoded => new Encoded([new Uint8Array(bytes)]);

function deny(): never {
  throw new WireError(status.PermissionDenied);
}

describe("the Range response cache", () => {
  it("serves identical requests until the next write or term change", async () => {
    const { services, context, replica } = openFixture();
    const cache = new RangeResponseCache(replica);
    const response = responseOfSize(10);
    cache.store(range("a", "b"), replica.state.revision(), response);
    expect(cache.find(range("a", "b"), serverCaller)).toBe(response);
    const others = [range("a"), range("ab", ""), range("a", "b", { limit: 1n }), range("a", "b", { keysOnly: true })];
    for (const other of others) expect(cache.find(other, serverCaller)).toBeUndefined();
    replica.statusOverrides = { term: 9 };
    expect(cache.find(range("a", "b"), serverCaller)).toBeUndefined();
    cache.store(range("a", "b"), replica.state.revision(), response);
    const before = replica.state.revision();
    await services.kv.put(put("x"), context());
    expect(cache.find(range("a", "b"), serverCaller)).toBeUndefined();
    cache.store(range("a", "b"), before, response);
    expect(cache.find(range("a", "b"), serverCaller)).toBeUndefined();
  });

  it("does not cache historical reads", () => {
    const { replica } = openFixture();
    const cache = new RangeResponseCache(replica);
    cache.store(range("a", "", { revision: 1n }), 1, responseOfSize(10));
    expect(cache.find(range("a", "", { revision: 1n }), serverCaller)).toBeUndefined();
  });

  it("holds at most 4 MiB, evicts the oldest entries first, and skips responses of 1 MiB or more", () => {
    const { replica } = openFixture();
    const cache = new RangeResponseCache(replica);
    const revision = replica.state.revision();
    const cachedKeys = (keys: readonly string[]): string[] =>
      keys.filter((key) => cache.find(range(key), serverCaller) !== undefined);
    cache.store(range("long"), revision, responseOfSize(2 ** 20));
    const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
    for (const key of keys) cache.store(range(key), revision, responseOfSize(500_000));
    expect(cachedKeys(["long", ...keys])).toEqual(keys.slice(-8));
    const many = Array.from({ length: 20_000 }, (_, n) => `m${n}`);
    for (const key of many) cache.store(range(key), revision, responseOfSize(0));
    expect(cachedKeys(many).length).toBeLessThan(2 ** 22 / 500);
  });

  it("checks the caller's read permission on a hit", async () => {
    const { services, context, replica } = openFixture();
    await services.kv.put(put("secret"), context());
    const root = { name: "root", password: "p", options: undefined, hashedPassword: "" };
    await services.auth.userAdd(root, context());
    await services.auth.roleAdd({ name: "root" }, context());
    await services.auth.userGrantRole({ user: "root", role: "root" }, context());
    await services.auth.authEnable({}, context());
    const cache = new RangeResponseCache(replica);
    cache.store(range("secret"), replica.state.revision(), responseOfSize(10));
    expect(() => cache.find(range("secret"), anonymousCaller)).toThrow(expect.objectContaining(like(status.UserEmpty)));
    expect(cache.find(range("secret"), serverCaller)).toBeDefined();
  });

  it("reports hits and denied requests as reads, but not misses", () => {
    const results: unknown[] = [];
    const deps = { clock: systemClock, onRead: (read: ObservedRead) => results.push(read.result) };
    const read = (find: () => Encoded | undefined) =>
      readCached({ ...deps, responseCache: { find } }, range("a"), serverCaller);
    const response = responseOfSize(10);
    expect(read(() => undefined)).toBeUndefined();
    expect(results).toEqual([]);
    expect(read(() => response)).toBe(response);
    expect(() => read(deny)).toThrow(WireError);
    expect(results).toEqual(["cached", undefined]);
  });
});
