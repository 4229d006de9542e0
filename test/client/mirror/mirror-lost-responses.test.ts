/** Mirrors whose destination loses responses, tested with fake stores. */
import { describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { createClient } from "../../../src/client/index.js";
import { mirror } from "../../../src/client/mirror/index.js";
import { TransportError } from "../../../src/client/transport/transport.js";
import { StoreTransport } from "../../support/clients/store-transport.js";

async function createClients(destination: StoreTransport) {
  const from = createClient({ endpoints: "source:1", transport: new StoreTransport() });
  const to = createClient({ endpoints: "destination:1", transport: destination });
  await from.put("k/kept", "1");
  for (const key of ["k/gone", "k/kept"]) await to.put(key, "0");
  return { from, to, [Symbol.asyncDispose]: () => Promise.all([from.close(), to.close()]).then(() => {}) };
}

describe("a mirror with a checkpoint", () => {
  it("continues if the response to a transaction with deletes is lost", async () => {
    const destination = new StoreTransport();
    await using both = await createClients(destination);
    destination.loseNextWrite = () => Promise.resolve();
    const options = { prefix: "k/", mode: "copy", extraKeys: "delete", checkpoint: "checkpoint" } as const;
    let last: unknown;
    for await (const step of mirror(both.from, both.to, options)) last = step;
    expect(destination.loseNextWrite).toBeUndefined();
    expect(last).toMatchObject({ puts: 1, deletes: 1 });
    expect((await both.to.list({ prefix: "k/" })).kvs).toMatchObject([{ key: "k/kept", value: "1", version: 2 }]);
  });

  it("waits if the destination is out of space, and detects what was written", async () => {
    const destination = new StoreTransport();
    await using both = await createClients(destination);
    const { code: grpcStatus, message } = status.NoSpace;
    destination.loseNextWrite = () => Promise.reject(new TransportError(message, { grpcStatus, sent: true }));
    const copy = async (): Promise<unknown> => {
      let last: unknown;
      for await (const step of mirror(both.from, both.to, { mode: "copy", checkpoint: "checkpoint" })) last = step;
      return last;
    };
    expect(await copy()).toMatchObject({ puts: 1 });
    expect(await copy()).toMatchObject({ puts: 0 });
    expect(await both.to.get("k/kept")).toMatchObject({ value: "1", version: 2 });
  });

  it("does not include the value of an invalid checkpoint key in its error", async () => {
    await using both = await createClients(new StoreTransport());
    await both.to.put("checkpoint", "a secret");
    const failure = await mirror(both.from, both.to, { prefix: "k/", checkpoint: "checkpoint" })
      .next()
      .catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(TypeError);
    expect(String(failure)).not.toContain("secret");
  });
});

describe("a mirror from a revision", () => {
  it("rejects revision 0, which a watch would treat as the current revision", async () => {
    await using both = await createClients(new StoreTransport());
    await expect(mirror(both.from, both.to, { since: 0 }).next()).rejects.toThrow(RangeError);
  });
});
