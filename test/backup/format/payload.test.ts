/** Compression of an object's content. */
import { describe, expect, it } from "vitest";
import { collect, fromChunks, seal, unseal } from "../../../src/backup/format/payload.js";

describe.each(["gz", "br"] as const)("a .%s object", (extension) => {
  const name = `object.${extension}`;
  const open = (stored: Uint8Array) => collect(unseal(fromChunks([stored]), { name, isEncrypted: false }, []));

  it("is reported as damaged if it is truncated or not compressed", async () => {
    const content = Buffer.from("a value ".repeat(1000));
    const stored = await collect(seal(fromChunks([content]), extension, []));
    expect(await open(stored)).toEqual(content);
    for (const damaged of [stored.subarray(0, -2), Buffer.alloc(50, 0x1c)])
      await expect(open(damaged)).rejects.toMatchObject({ name: "DamagedObject" });
  });
});
