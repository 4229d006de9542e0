/** Tests that a move with concurrent writers loses and overwrites nothing. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import type { Relocation } from "../../../src/admin/transfer/copy-and-move.js";
import type { Session } from "../../../src/cli/session/session.js";
import { relocate } from "../../../src/cli/transfer/copy-and-move.js";
import { bytes, type EtcdClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";

let server: TestServer;
let client: EtcdClient;

beforeAll(async () => {
  server = await startTestServer({ config: { maxTxnOps: 8 } });
  client = server.client();
});
afterAll(() => server[Symbol.asyncDispose]());
beforeEach(async () => {
  await client.delete({ all: true });
  for (const name of ["1", "2", "3"]) await client.put(`a/${name}`, name);
});

const storedPairs = async (): Promise<string[]> => {
  return (await client.list({ all: true })).kvs.map(({ key, value }) => `${key}=${value}`);
};

/** Moves a/ to b/, and calls `meanwhile` once between the read and the first transaction. Resolves to the printed data. */
async function move(meanwhile: () => Promise<unknown>, existing: Relocation["existing"] = "refuse"): Promise<unknown> {
  const store = client.as(bytes);
  let next: (() => Promise<unknown>) | undefined = meanwhile;
  const txn: typeof store.txn = async (spec, options) => {
    const first = next;
    next = undefined;
    await first?.();
    return store.txn(spec, options);
  };
  const as = (): object => ({ txn, scan: store.scan.bind(store) });
  const printed: unknown[] = [];
  const session = {
    client: { as, count: client.count.bind(client), raw: client.raw },
    longDeadline: () => ({}),
    print: async ({ data }: { data: unknown }) => void printed.push(data),
  };
  await relocate(session as unknown as Session, {
    kind: "move",
    range: "prefix",
    move: { prefix: Buffer.from("a/"), destPrefix: Buffer.from("b/") },
    existing,
    leases: "keep",
    mode: "write",
  });
  return printed[0];
}

describe("a move", () => {
  it("includes a concurrent write to a key that has not moved yet", async () => {
    await expect(move(() => client.put("a/2", "newer"))).resolves.toEqual({ moved: 3, replaced: 0, unchanged: 0 });
    await expect(storedPairs()).resolves.toEqual(["b/1=1", "b/2=newer", "b/3=3"]);
  });

  it("does not resurrect a key that is deleted before it has moved", async () => {
    await expect(move(() => client.delete("a/2"))).resolves.toEqual({ moved: 2, replaced: 0, unchanged: 0 });
    await expect(storedPairs()).resolves.toEqual(["b/1=1", "b/3=3"]);
  });

  it("does not overwrite a concurrently created destination key unless overwriting is allowed", async () => {
    const problem = '"b/2" already exists and differs (use --overwrite to replace existing keys)';
    await expect(move(() => client.put("b/2", "theirs"))).rejects.toMatchObject({ exitCode: 1, message: problem });
    await expect(storedPairs()).resolves.toEqual(["a/1=1", "a/2=2", "a/3=3", "b/2=theirs"]);
    const overwriting = move(() => client.put("b/3", "theirs"), "overwrite");
    await expect(overwriting).resolves.toEqual({ moved: 3, replaced: 2, unchanged: 0 });
    await expect(storedPairs()).resolves.toEqual(["b/1=1", "b/2=2", "b/3=3"]);
  });

  it("is split until the server accepts each transaction", async () => {
    for (let at = 4; at <= 9; at++) await client.put(`a/${at}`, `${at}`);
    await expect(move(() => Promise.resolve())).resolves.toMatchObject({ moved: 9 });
    await expect(storedPairs()).resolves.toEqual(Array.from({ length: 9 }, (_, at) => `b/${at + 1}=${at + 1}`));
  });
});
