/** The Range response cache: hits for identical requests, invalidation on writes, permission checks and size limits. */
import { afterEach, describe, expect, it } from "vitest";
import { status, WireError } from "../../../proto/status.js";
import { type ObservedRead, readKnown } from "../../../src/server/api/dependencies.js";
import { NewestAnswers } from "../../../src/server/api/range-answers.js";
import { Encoded } from "../../../src/server/api/types.js";
import { systemClock } from "../../../src/server/runtime/clock.js";
import { nobody, theServer } from "../../../src/server/state/auth-types.js";
import { like, put, range } from "./wire.js";
import { worlds } from "./world.js";

const world = worlds(afterEach);
const answerOf = (bytes: number): Encoded => new Encoded([new Uint8Array(bytes)]);

function refuse(): never {
  throw new WireError(status.PermissionDenied);
}

describe("the Range response cache", () => {
  it("serves identical requests until the next write or term change", async () => {
    const { services, context, replica } = world();
    const answers = new NewestAnswers(replica);
    const answer = answerOf(10);
    answers.keep(range("a", "b"), replica.state.revision(), answer);
    expect(answers.find(range("a", "b"), theServer)).toBe(answer);
    const others = [range("a"), range("ab", ""), range("a", "b", { limit: 1n }), range("a", "b", { keysOnly: true })];
    for (const other of others) expect(answers.find(other, theServer)).toBeUndefined();
    replica.statusNow = { term: 9 };
    expect(answers.find(range("a", "b"), theServer)).toBeUndefined();
    answers.keep(range("a", "b"), replica.state.revision(), answer);
    const before = replica.state.revision();
    await services.kv.put(put("x"), context());
    expect(answers.find(range("a", "b"), theServer)).toBeUndefined();
    answers.keep(range("a", "b"), before, answer);
    expect(answers.find(range("a", "b"), theServer)).toBeUndefined();
  });

  it("does not cache historical reads", () => {
    const { replica } = world();
    const answers = new NewestAnswers(replica);
    answers.keep(range("a", "", { revision: 1n }), 1, answerOf(10));
    expect(answers.find(range("a", "", { revision: 1n }), theServer)).toBeUndefined();
  });

  it("holds at most 4 MiB, evicts the oldest entries first, and skips responses of 1 MiB or more", () => {
    const { replica } = world();
    const answers = new NewestAnswers(replica);
    const revision = replica.state.revision();
    const kept = (keys: readonly string[]): string[] =>
      keys.filter((key) => answers.find(range(key), theServer) !== undefined);
    answers.keep(range("long"), revision, answerOf(2 ** 20));
    const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
    for (const key of keys) answers.keep(range(key), revision, answerOf(500_000));
    expect(kept(["long", ...keys])).toEqual(keys.slice(-8));
    const many = Array.from({ length: 20_000 }, (_, n) => `m${n}`);
    for (const key of many) answers.keep(range(key), revision, answerOf(0));
    expect(kept(many).length).toBeLessThan(2 ** 22 / 500);
  });

  it("checks the caller's read permission on a hit", async () => {
    const { services, context, replica } = world();
    await services.kv.put(put("secret"), context());
    const root = { name: "root", password: "p", options: undefined, hashedPassword: "" };
    await services.auth.userAdd(root, context());
    await services.auth.roleAdd({ name: "root" }, context());
    await services.auth.userGrantRole({ user: "root", role: "root" }, context());
    await services.auth.authEnable({}, context());
    const answers = new NewestAnswers(replica);
    answers.keep(range("secret"), replica.state.revision(), answerOf(10));
    expect(() => answers.find(range("secret"), nobody)).toThrow(expect.objectContaining(like(status.UserEmpty)));
    expect(answers.find(range("secret"), theServer)).toBeDefined();
  });

  it("reports hits and denied requests as reads, but not misses", () => {
    const told: unknown[] = [];
    const { replica } = world();
    const deps = { replica, clock: systemClock, onRead: (read: ObservedRead) => told.push(read.result) };
    expect(readKnown(deps, range("a"), () => undefined)).toBeUndefined();
    expect(told).toEqual([]);
    expect(readKnown(deps, range("a"), () => "response")).toBe("response");
    expect(() => readKnown(deps, range("a"), refuse)).toThrow(WireError);
    expect(told).toEqual(["known", undefined]);
  });
});
