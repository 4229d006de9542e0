/** A prefix passed as a Buffer is never modified, although `Buffer.slice` shares memory. */
import { describe, expect, it } from "vitest";
import { remainingRange } from "../../../src/client/mirror/destination.js";
import { wireRange } from "../../../src/client/ranges.js";

describe("a prefix that is a Buffer", () => {
  it("is not modified when its range is computed", () => {
    const prefix = Buffer.from("a/");
    const range = wireRange({ prefix });
    expect([prefix, Buffer.from(range.key), Buffer.from(range.rangeEnd)].map(String)).toEqual(["a/", "a/", "a0"]);
  });

  it("is not modified when a mirror resumes after a key", () => {
    const prefix = Buffer.from("a/");
    const range = remainingRange(prefix, Buffer.from("a/1"));
    expect(Object.values(range).map(String)).toEqual(["a/1\0", "97,48"]);
    expect(String(prefix)).toBe("a/");
  });
});
