/** Tests when a rejected certificate counts as a current problem. */
import type { X509Certificate } from "node:crypto";
import { expect, it } from "vitest";
import { PeerRejections } from "../../../src/serving/tls/peer-rejections.js";

const certificate = (fingerprint256: string): X509Certificate => ({ fingerprint256 }) as X509Certificate;

it("reports a rejection only while it repeats", () => {
  let nowMs = 0;
  const rejections = new PeerRejections(() => nowMs);
  const rejectAfter = (pauseMs: number): number => {
    nowMs += pauseMs;
    rejections.callerRejected(certificate("a"), "client certificate: expired");
    return rejections.current().length;
  };
  expect([0, 60_000, 60_000, 1_000, 1_000].map(rejectAfter)).toEqual([0, 0, 0, 0, 1]);
  expect(rejections.current()).toEqual([{ direction: "accept", reason: "expired", peer: undefined }]);
  nowMs += 5_000;
  expect(rejections.current()).toEqual([]);
});

it("tracks a bounded number of callers", () => {
  const rejections = new PeerRejections(() => 0);
  for (let at = 0; at < 3_000; at++) rejections.callerRejected(certificate(String(Math.floor(at / 3))), "other");
  expect(rejections.current()).toHaveLength(256);
});
