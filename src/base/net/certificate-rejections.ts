/** The labels of the metric with which a member reports rejected peer certificates. `litectl doctor` reads this metric. */

export const rejectionsMetric = "litecd_peer_certificate_rejected";

/** The connection on which the certificate was rejected: one that this member opened ("dial"), or one that it received ("accept"). */
export type RejectionDirection = "dial" | "accept";

/**
 * Why a certificate was rejected. "host" applies to a dial, and "address" to an accepted connection. "by-peer" means that the peer closed
 * the connection right after the handshake, which is how a member rejects this member's certificate.
 */
export const rejectionReasons = [
  "expired",
  "not-yet-valid",
  "unknown-ca",
  "host",
  "address",
  "usage",
  "name",
  "revoked",
  "invalid",
  "by-peer",
] as const;

export type RejectionReason = (typeof rejectionReasons)[number];
