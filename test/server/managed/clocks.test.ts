/** The CAs and member certificates that a machine with a wrong clock creates. */
import { X509Certificate } from "node:crypto";
import { expect, it } from "vitest";
import { createCa, createKey, dayMs, validFor } from "../../../src/certificates/issue.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { defaultConfig } from "../../../src/server/config/parse.js";
import { createCas } from "../../../src/server/managed/ca-rotation.js";
import { MemberCertificates } from "../../../src/server/managed/member-certificates.js";

const realMs = Date.UTC(2027, 0);
const isValid = ({ validFrom, validTo }: X509Certificate) =>
  Date.parse(validFrom) <= realMs && realMs <= Date.parse(validTo);

it.each([
  ["a month ahead", realMs + 30 * dayMs, true],
  ["40 years ahead", realMs + 40 * 365 * dayMs, true],
  ["reset to 1970", 0, false],
])(
  "a clock that is %s creates valid CAs, and valid certificates once it is corrected",
  async (_, wrongMs, isValidAtOnce) => {
    const { peer, client } = await createCas(wrongMs);
    expect([peer, client].map(({ cert }) => isValid(new X509Certificate(cert)))).toEqual([true, true]);
    let nowMs = wrongMs;
    const certificates = await MemberCertificates.open(
      {
        config: defaultConfig(),
        managed: { hosts: ["localhost"], certificateValidityMs: 90 * dayMs },
        key: createKey(),
        clock: { ...systemClock, wallMs: () => nowMs },
        logger: silentLogger,
      },
      { generation: 1, current: { peer: peer.cert, client: client.cert }, keys: [peer.key, client.key] },
    );
    const inUse = () => Object.values(certificates.credentials).flatMap((each) => each.current().chain.map(isValid));
    expect(inUse()).toEqual([isValidAtOnce, isValidAtOnce]);
    nowMs = realMs;
    await certificates.renewIfDue();
    expect(inUse()).toEqual([true, true]);
  },
);

it("serves with the cluster's own CA while the adopted CA is expired, so that root can still connect", async () => {
  let nowMs = Date.now();
  const { peer, client } = await createCas(nowMs);
  const adopted = await createCa("adopted", validFor(dayMs, nowMs));
  const certificates = await MemberCertificates.open(
    {
      config: defaultConfig(),
      managed: { hosts: ["localhost"], certificateValidityMs: 90 * dayMs },
      key: createKey(),
      clock: { ...systemClock, wallMs: () => nowMs },
      logger: silentLogger,
    },
    {
      generation: 1,
      current: { peer: peer.cert, client: client.cert },
      adopted: { cert: adopted.cert, issuers: [], users: [] },
      keys: [peer.key, client.key, adopted.key],
    },
  );
  for (const [days, issuer] of [
    [0, adopted],
    [2, client],
    [-2, adopted],
  ] as const) {
    nowMs += days * dayMs;
    await certificates.renewIfDue();
    const [leaf] = certificates.credentials.client.current().chain;
    expect(leaf?.verify(new X509Certificate(issuer.cert).publicKey)).toBe(true);
  }
});
