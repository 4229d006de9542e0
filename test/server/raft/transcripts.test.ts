/** Replays every transcript in the transcripts folder. `vitest -u` updates their expected output. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { replay } from "./transcript.js";

const folder = join(import.meta.dirname, "transcripts");

describe("transcripts", () => {
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".txt"));

  it("exist", () => {
    expect(files.length).toBeGreaterThan(10);
  });

  it.each(files)("%s replays as recorded", async (name) => {
    const path = join(folder, name);
    await expect(replay(readFileSync(path, "utf8"))).toMatchFileSnapshot(path);
  });
});
