/** The permission check for the keys of a lease: its result, the rows that it reads, and the damage that it detects. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { status } from "../../../../proto/status.js";
import { openStateReader } from "../../../../src/server/state/file/open-reader.js";
import { KeyTable } from "../../../../src/server/state/index/key-table.js";
import { privateRecentMemory } from "../../../../src/server/state/index/memory.js";
import type { CommandBody } from "../../../../src/server/state/types.js";
import { fc } from "../../../support/fast-check.js";
import { op, put, tinyLimits, txn } from "../state-fixture.js";
import { AuthFixture, root } from "./auth-fixture.js";

let fixture: AuthFixture;
afterEach(() => {
  vi.restoreAllMocks();
  fixture.close();
});

const putOn = (lease: bigint, key: string): CommandBody => ({ $case: "put", value: put(key, "v", { lease }) });

function attach(lease: bigint, keys: readonly string[]): void {
  fixture.as(fixture.user("root"), { $case: "leaseGrant", value: { id: lease, ttlSeconds: 60n } });
  const success = keys.map((key) => op.put(key, "v", { lease }));
  expect(fixture.as(fixture.user("root"), { $case: "txn", value: txn({ success }) })).toBe("ok");
}

it("allows a put exactly when every key of the lease is permitted, whether the keys are merged or recent", () => {
  fixture = new AuthFixture({ recent: privateRecentMemory(tinyLimits) });
  fixture.enable();
  // The zero byte produces adjacent keys, and the range end that means "no upper bound".
  const key = fc.string({ unit: fc.constantFrom("\0", "a", "b"), minLength: 1, maxLength: 2 });
  const ranges = fc.array(fc.tuple(key, fc.oneof(fc.constant(""), key)), { maxLength: 6 });
  const outcomes: string[] = [];
  const property = fc.property(ranges, fc.uniqueArray(key, { maxLength: 4 }), (drawn, keys) => {
    const name = `user${outcomes.length}`;
    const lease = BigInt(outcomes.length + 1) * (outcomes.length % 2 === 0 ? 1n : -1n);
    const granted = [...drawn.filter(([from, to]) => to === "" || to === "\0" || from < to), ["\0\0\0", ""] as const];
    for (const [at, [from, to]] of granted.entries()) fixture.addRole(`${name}-${at}`, from, to);
    const roles = granted.map((_, at) => `${name}-${at}`);
    fixture.addUser(name, roles);
    attach(lease, keys);
    const isPermitted = (one: string): boolean =>
      granted.some(([from, to]) => (to === "" ? one === from : one >= from && (to === "\0" || one < to)));
    outcomes.push(fixture.as(fixture.user(name), putOn(lease, "\0\0\0")));
    expect(outcomes.at(-1)).toBe(keys.every(isPermitted) ? "ok" : status.PermissionDenied.message);
    for (const role of roles) fixture.auth({ $case: "roleDelete", value: { role } }, root);
    fixture.auth({ $case: "userDelete", value: { name } }, root);
  });
  fc.assert(property, { numRuns: 150 });
  expect(new Set(outcomes).size).toBe(2);
});

it.each(["root", "alice"])("reads a few rows for %s, however many keys the lease has", (name) => {
  fixture = new AuthFixture();
  fixture.enable();
  attach(
    7n,
    Array.from({ length: 500 }, (_, n) => `b${n}`),
  );
  fixture.merge();
  const caller = fixture.user(name);
  const lookups = vi.spyOn(KeyTable.prototype, "get");
  expect(fixture.as(caller, putOn(7n, "a"))).toBe("ok");
  expect(fixture.reader.leases(caller)).toHaveLength(1);
  fixture.reader.assertLeaseAllowed({ caller, accessType: "write" }, 7n);
  expect(lookups.mock.calls.length).toBeLessThan(15);
});

it("reports corruption when damage to the index moves a forbidden key into a permitted range", () => {
  fixture = new AuthFixture();
  fixture.enable();
  attach(7n, ["a1", "a2", "a3", "x-forbidden"]);
  fixture.merge();
  const [[page, pageBytes]] = fixture.rows(
    "SELECT rootpage, page_size FROM sqlite_schema, pragma_page_size WHERE name = 'cur_lease'",
  ) as [[number, number]];
  fixture.state.checkpoint("truncate");
  const path = join(fixture.dir, fixture.state.file);
  const file = readFileSync(path);
  const index = file.subarray((page - 1) * pageBytes, page * pageBytes);
  index.write("b", index.indexOf("x-forbidden"));
  writeFileSync(path, file);
  const handle = openStateReader({ dir: fixture.dir, file: fixture.state.file });
  try {
    const demand = { caller: fixture.user("alice"), accessType: "write" } as const;
    expect(() => handle.reader.assertLeaseAllowed(demand, 7n)).toThrow("does not match the lease index");
  } finally {
    handle.close();
  }
});
