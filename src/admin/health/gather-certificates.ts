/** Collects the facts about certificates for `doctor`: what the members' ports present, and what a managed cluster has issued. */
import { createHash } from "node:crypto";
import type { Member } from "../../../proto/gen/etcd/rpc.js";
import { certificatesAt, toCertificate } from "../members/certificates.js";
import { type Probe, tryFetch } from "../members/member-reachability.js";
import { probePeerPort } from "../members/peer-port-probe.js";
import { type Facts, known, knownValue, type MemberFacts, unknown } from "./types.js";

export function fetchCertificates(
  { cluster, timeoutMs }: Probe,
  { clientURLs, peerURLs }: Member,
): Promise<MemberFacts["certificates"]> {
  const secure = [...new Set([...clientURLs, ...peerURLs])].filter((url) => url.startsWith("https://"));
  const { tls } = cluster.web(cluster.endpoints[0] ?? "");
  return Promise.all(
    secure.map(async (url) => {
      const [chain, hello] = await Promise.all([
        tryFetch(certificatesAt({ url, tls }, timeoutMs)),
        peerURLs.includes(url) ? tryFetch(probePeerPort(url, timeoutMs)) : undefined,
      ]);
      if (hello === undefined) return { url, chain };
      if (hello.kind === "unknown") return { url, chain, peerPort: { trustedCas: [] } };
      // A full TLS 1.2 handshake fails if the port rejects this client's certificate.
      const presented = chain.kind === "known" ? chain : known(hello.value.chain.map(toCertificate));
      return { url, chain: presented, peerPort: { trustedCas: hello.value.trustedCas } };
    }),
  );
}

/** Finds out whether the cluster was created with `litecd init`. If so, fetches its trust status from `endpoint`. */
export async function fetchTrust(
  { cluster, timeoutMs }: Probe,
  members: readonly MemberFacts[],
  endpoint: string | undefined,
): Promise<Pick<Facts, "isManaged" | "trust">> {
  if (!members.some(hasIdOfItsKey)) return {};
  if (endpoint === undefined) return { isManaged: true, trust: unknown("there is no quorum") };
  const trust = await tryFetch(cluster.client.raw.trust.trustStatus({}, cluster.at(endpoint, { timeoutMs })));
  return { isManaged: true, trust };
}

/** In a managed cluster, a member's id is derived from its public key. This test needs neither a quorum nor the root role. */
function hasIdOfItsKey({ id, certificates }: MemberFacts): boolean {
  return certificates.some(({ chain }) => {
    const key = knownValue(chain)?.[0]?.x509?.publicKey.export({ type: "spki", format: "der" });
    return key !== undefined && createHash("sha256").update(key).digest().readBigUInt64BE() === id;
  });
}
