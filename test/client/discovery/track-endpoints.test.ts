/** The current list of a service's endpoints, with typed metadata. */

import { expect, expectTypeOf, it } from "vitest";
import { z } from "zod";
import { register, trackEndpoints } from "../../../src/client/discovery/index.js";
import { bytes } from "../../../src/client/index.js";
import { onTargets } from "../concurrency/on-targets.js";

const schema = z.object({ zone: z.string(), weight: z.number().default(1) });

onTargets("trackEndpoints", (fixture) => {
  it("follows the list, and leaves out and reports once an endpoint with invalid metadata", async () => {
    const [{ client }, service] = [fixture, fixture.name()];
    await using good = await register(client, service, "b:1", { schema, metadata: { zone: "x" } });
    await using _ = await register(client, service, "a:1", { metadata: { zone: 7 } });
    await client.as(bytes).put(`${service}/other`, Uint8Array.of(0xff));
    const errors: string[] = [];
    await using tracked = await trackEndpoints(client, service, {
      schema,
      onError: ({ message }) => errors.push(message),
    });
    expectTypeOf(tracked.value[0]?.metadata).toEqualTypeOf<{ zone: string; weight: number } | undefined>();
    expect(tracked.value).toEqual([{ key: `${service}/b:1`, addr: "b:1", metadata: { zone: "x", weight: 1 } }]);
    await expect(good.update({ zone: 7 } as never)).rejects.toThrow("does not match the schema");
    await good.update({ zone: "y" });
    expect(await tracked.catchUp()).toMatchObject([{ metadata: { zone: "y" } }]);
    await good.close();
    expect([await tracked.catchUp(), errors]).toEqual([[], [expect.stringMatching(/a:1" is left out: .*zone/)]]);
  });
});
