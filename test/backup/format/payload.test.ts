/** Compression of an object's content. */
import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { collect, fromChunks, sealBytes, sealStream, unseal } from "../../../src/backup/format/payload.js";

describe.each(["gz", "br"] as const)("a .%s object", (extension) => {
  const name = `object.${extension}`;
  const seal = (content: Uint8Array) =>
    extension === "br" ? sealBytes(content, []) : collect(sealStream(fromChunks([content]), []));
  const open = (stored: Uint8Array) =>
    collect(unseal(fromChunks([stored]), { name, isEncrypted: false, sizeBytes: stored.length }, []));

  it("is read whole if it spans several blocks, or expands to many", async () => {
    const incompressible = createHash("shake256", { outputLength: 2_500_000 }).digest();
    for (const content of [incompressible, Buffer.alloc(10_000_000, "a")]) {
      const stored = await seal(content);
      expect((await open(stored)).equals(content)).toBe(true);
    }
  });

  it("is reported as damaged if it is truncated or not compressed", async () => {
    const content = Buffer.from("a value ".repeat(1000));
    const stored = await seal(content);
    expect(await open(stored)).toEqual(content);
    for (const damaged of [stored.subarray(0, -2), Buffer.alloc(50, 0x1c)])
      await expect(open(damaged)).rejects.toMatchObject({ name: "DamagedObject" });
  });
});
