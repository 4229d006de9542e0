/** The permission check for the keys of a lease: its result, the rows that it reads, and the damage that it detects. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { status } from "../../../proto/status.js";
import { KeyTable } from "../../../src/server/state/keys.js";
import { openStateReader } from "../../../src/server/state/reader.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { fc } from "../../support/fast-check.js";
import { AuthWorld, root } from "./auth-world.js";
import { op, put, txn } from "./world.js";

let world: AuthWorld;
afterEach(() => {
  vi.restoreAllMocks();
  world.close();
});

const putOn = (lease: bigint, key: string): CommandBody => ({ $case: "put", value: put(key, "v", { lease }) });

function attach(lease: bigint, keys: readonly string[]): void {
  world.as(world.user("root"), { $case: "leaseGrant", value: { id: lease, ttlSeconds: 60n } });
  const success = keys.map((key) => op.put(key, "v", { lease }));
  expect(world.as(world.user("root"), { $case: "txn", value: txn({ success }) })).toBe("ok");
}

it("allows a put exactly when every key of the lease is permitted, in both key tables", () => {
  world = new AuthWorld({ youngKeys: { fromPages: 0, keysMax: 6, movedKeys: 2 } });
  world.enable();
  // The zero byte produces adjacent keys, and the range end that means "no upper bound".
  const key = fc.string({ unit: fc.constantFrom("\0", "a", "b"), minLength: 1, maxLength: 2 });
  const ranges = fc.array(fc.tuple(key, fc.oneof(fc.constant(""), key)), { maxLength: 6 });
  const outcomes: string[] = [];
  const property = fc.property(ranges, fc.uniqueArray(key, { maxLength: 4 }), (drawn, keys) => {
    const name = `user${outcomes.length}`;
    const lease = BigInt(outcomes.length + 1) * (outcomes.length % 2 === 0 ? 1n : -1n);
    const granted = [...drawn.filter(([from, to]) => to === "" || to === "\0" || from < to), ["\0\0\0", ""] as const];
    for (const [at, [from, to]] of granted.entries()) world.addRole(`${name}-${at}`, from, to);
    const roles = granted.map((_, at) => `${name}-${at}`);
    world.addUser(name, roles);
    attach(lease, keys);
    const isPermitted = (one: string): boolean =>
      granted.some(([from, to]) => (to === "" ? one === from : one >= from && (to === "\0" || one < to)));
    outcomes.push(world.as(world.user(name), putOn(lease, "\0\0\0")));
    expect(outcomes.at(-1)).toBe(keys.every(isPermitted) ? "ok" : status.PermissionDenied.message);
    for (const role of roles) world.auth({ $case: "roleDelete", value: { role } }, root);
    world.auth({ $case: "userDelete", value: { name } }, root);
  });
  fc.assert(property, { numRuns: 150 });
  expect(new Set(outcomes).size).toBe(2);
});

it.each(["root", "alice"])("reads a few rows for %s, however many keys the lease has", (name) => {
  world = new AuthWorld();
  world.enable();
  attach(
    7n,
    Array.from({ length: 500 }, (_, n) => `b${n}`),
  );
  const caller = world.user(name);
  const lookups = vi.spyOn(KeyTable.prototype, "get");
  expect(world.as(caller, putOn(7n, "a"))).toBe("ok");
  expect(world.reader.leases(caller)).toHaveLength(1);
  world.reader.assertLeaseAllowed({ caller, right: "write" }, 7n);
  expect(lookups.mock.calls.length).toBeLessThan(15);
});

it("reports corruption when damage to the index moves a forbidden key into a permitted range", () => {
  world = new AuthWorld();
  world.enable();
  attach(7n, ["a1", "a2", "a3", "x-forbidden"]);
  const [[page, pageBytes]] = world.rows(
    "SELECT rootpage, page_size FROM sqlite_schema, pragma_page_size WHERE name = 'cur_lease'",
  ) as [[number, number]];
  world.state.checkpoint("truncate");
  const path = join(world.dir, world.state.file);
  const file = readFileSync(path);
  const index = file.subarray((page - 1) * pageBytes, page * pageBytes);
  index.write("b", index.indexOf("x-forbidden"));
  writeFileSync(path, file);
  const handle = openStateReader({ dir: world.dir, file: world.state.file });
  try {
    const demand = { caller: world.user("alice"), right: "write" } as const;
    expect(() => handle.reader.assertLeaseAllowed(demand, 7n)).toThrow("does not match the lease index");
  } finally {
    handle.close();
  }
});
