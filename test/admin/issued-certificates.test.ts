/** Certificates from a member whose clock is wrong. */
import { expect, it } from "vitest";
import { issueOnline } from "../../src/admin/credentials/client-certificates.js";
import { dayMs, issueCertificate, validFor } from "../../src/certificates/issue.js";
import type { RawClient } from "../../src/client/index.js";
import { createCas } from "../../src/server/managed/ca-rotation.js";

async function issueAt(aheadMs: number) {
  const { client: ca } = await createCas(Date.now());
  const certificateIssue = async ({ publicKey }: { publicKey: Uint8Array }) => {
    const subject = { publicKey, commonName: "ada", hosts: [], usages: ["client"] } as const;
    const validity = validFor(30 * dayMs, Date.now() + aheadMs);
    return { ca: ca.cert, certificate: await issueCertificate(ca, { ...subject, ...validity }) };
  };
  const raw = { trust: { certificateIssue } } as unknown as RawClient;
  return issueOnline(raw, { user: "ada", ttlSeconds: 0n, description: "" }, {});
}

it("accepts a certificate from a clock that is hours ahead, and discards one that is not valid yet", async () => {
  expect((await issueAt(dayMs / 2)).cert).toContain("BEGIN CERTIFICATE");
  await expect(issueAt(3 * dayMs)).rejects.toThrow(/is not valid before .*: correct the clock/);
});
