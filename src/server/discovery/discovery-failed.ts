/** The error of both discovery methods, DNS and the discovery service. */

/** Thrown if the initial members cannot be discovered. The message is one line, and uses etcd's text if etcd has the same error. */
export class DiscoveryFailed extends Error {
  override readonly name = "DiscoveryFailed";
  readonly reason = "discovery";
}
