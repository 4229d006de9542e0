/** Retention of the trust document's records, and the limit on wrong tokens. */
import { describe, expect, it } from "vitest";
import { GuessLimit } from "../../../src/server/managed/guess-limit.js";
import { withoutExpired } from "../../../src/server/managed/trust-document.js";

const certificate = (expiresSeconds: number, revoked: boolean) => {
  return { serial: `${expiresSeconds}`, user: "", description: "", ca: "", expiresSeconds, revoked };
};
const token = (expiresSeconds: number) => {
  return { id: "", secretDigest: "", description: "", createdSeconds: 0, expiresSeconds };
};

describe("dropping expired records", () => {
  const authorities = { generation: 1, current: { peer: "", client: "" } };

  it("retains revocations, because the clock may be wrong", () => {
    const certificates = [certificate(5, false), certificate(6, true), certificate(11, false)];
    expect(withoutExpired({ authorities, tokens: [0, 10, 11].map(token), certificates }, 10_000)).toEqual({
      authorities,
      tokens: [0, 11].map(token),
      certificates: certificates.slice(1),
    });
  });

  it("retains the last certificate of a user who has no newer one, so that doctor can name it", () => {
    const certificates = [5, 6, 7, 11].map((end) => ({ ...certificate(end, false), user: end < 7 ? "ada" : "bob" }));
    const retained = withoutExpired({ authorities, tokens: [], certificates }, 10_000).certificates;
    expect(retained.map(({ serial }) => serial)).toEqual(["6", "11"]);
  });

  it("retains only the latest 32 KiB of such certificates", () => {
    const certificates = [1, 2, 3, 4].map((end) => ({ ...certificate(end, false), user: `${end}`.repeat(10_000) }));
    expect(withoutExpired({ authorities, tokens: [], certificates }, 1e9).certificates).toEqual(certificates.slice(1));
  });

  it("retains only the latest 1000 revocations that have expired", () => {
    const certificates = Array.from({ length: 1005 }, (_, at) => certificate(at + 1, true));
    expect(withoutExpired({ authorities, tokens: [], certificates }, 1e9).certificates).toEqual(certificates.slice(5));
  });
});

describe("the limit on wrong tokens", () => {
  it("blocks one address after five guesses, until the minute ends", () => {
    let nowMs = 0;
    const limit = new GuessLimit({ monotonicMs: () => nowMs });
    for (let guess = 0; guess < 5; guess++) {
      expect(limit.isBlocked("a")).toBe(false);
      limit.countWrongGuess("a");
    }
    nowMs = 59_999;
    expect([limit.isBlocked("a"), limit.isBlocked("b")]).toEqual([true, false]);
    nowMs = 60_000;
    expect(limit.isBlocked("a")).toBe(false);
  });

  it("bounds the guesses of any number of addresses", () => {
    const limit = new GuessLimit({ monotonicMs: () => 0 });
    const allowed = Array.from({ length: 5000 }, (_, at) => `${at}`).filter((address) => {
      if (limit.isBlocked(address)) return false;
      limit.countWrongGuess(address);
      return true;
    });
    expect(allowed).toHaveLength(1024 + 5);
  });
});
