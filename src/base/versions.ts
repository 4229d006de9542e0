/** The versions that this server reports, and version parsing and comparison. */

/** The etcd API version, which is the only server version that clients see. Must be plain x.y.z, because clients parse it. */
export const serverVersion = "3.7.0";

/**
 * The member version: the version of the storage format and peer protocol, as x.y.0. Members use it to negotiate the cluster version, and
 * clients never see it. The first litecd releases have member version 3.7. CONTRIBUTING.md explains when to increase it.
 */
export const memberVersion = "3.10.0";

/** The first member version of each feature that must wait until all members support it. */
const featureVersions = {
  /** Applying an old log entry depends on this row. */
  timeMarks: "3.8",
  /** The handshake cannot refuse the last builds of 3.8, which report release 1.2. Any compressed write would stop them. */
  compression: "3.9",
  skippedRevisions: "3.10",
} as const;

/** Whether all members of a cluster with this version support a feature. False while the version is undecided. */
export function allowsFeature(clusterVersion: string | undefined, feature: keyof typeof featureVersions): boolean {
  return clusterVersion !== undefined && compareVersions(clusterVersion, featureVersions[feature]) >= 0;
}

/** Version of this package. A test checks that it matches package.json. */
export const litecdVersion = "1.2.0-dev";

/** Set by the bundlers; see scripts/bundle/commit.mjs. */
declare const LITECD_COMMIT: string | undefined;

/** The commit of this build as 12 hex digits, with "-dirty" if the sources had uncommitted changes, or "unknown". */
export const litecdCommit: string = typeof LITECD_COMMIT === "string" ? LITECD_COMMIT : "unknown";

/**
 * Converts a member version (see `memberVersion`) to the version reported to clients, as x.y.0. `memberVersion` maps to `serverVersion`,
 * the minor version before `memberVersion` maps to the one before `serverVersion`, and so on. Returns undefined if `agreed` is undefined or
 * invalid.
 */
export function versionForClients(agreed: string | undefined): string | undefined {
  return shiftMinor(agreed, -1);
}

/**
 * The inverse of `versionForClients`: converts a version from a client to a member version, as x.y.0. Returns undefined unless the text is
 * `x.y` or a semantic version.
 */
export function versionFromClient(text: string): string | undefined {
  return shiftMinor(text, 1);
}

/** Adds or subtracts the difference between the minor parts of `memberVersion` and `serverVersion`. The major part is unchanged. */
function shiftMinor(version: string | undefined, direction: 1 | -1): string | undefined {
  const [own, offered, given] = [memberVersion, serverVersion, version ?? ""].map((text) => parseMinor(text));
  if (own === undefined || offered === undefined || given === undefined) return undefined;
  return fullVersion({ major: given.major, minor: given.minor + direction * (own.minor - offered.minor) });
}

/**
 * Returns the storage version reported to clients (`Status.storageVersion`, `SnapshotResponse.version`). This is the oldest version that
 * can open this member's files and snapshots. While the cluster contains older members, the storage version equals the cluster version.
 */
export function storageVersionFor(clusterVersion: string | undefined): string {
  const version = versionForClients(clusterVersion);
  return version === undefined || compareVersions(version, serverVersion) > 0 ? serverVersion : version;
}

/** A minor version, x.y. Members negotiate only minor versions, because patch releases never change how members interact. */
export interface MinorVersion {
  readonly major: number;
  readonly minor: number;
}

/** Parses the major and minor parts of `x.y` or a semantic version. Returns undefined if the text is neither. */
export function parseMinor(text: string): MinorVersion | undefined {
  const match = /^(\d+)\.(\d+)(?:\.\d+(?:-[0-9A-Za-z.-]+)?(?:\+[0-9A-Za-z.-]+)?)?$/.exec(text);
  return match === null ? undefined : { major: Number(match[1]), minor: Number(match[2]) };
}

/** Returns a negative number if `a` is older than `b`. */
export function compareMinors(a: MinorVersion, b: MinorVersion): number {
  return a.major - b.major || a.minor - b.minor;
}

/** Formats a version as x.y.0, etcd's format for the cluster version. */
export function fullVersion({ major, minor }: MinorVersion): string {
  return `${major}.${minor}.0`;
}

/**
 * Whether a server of version `ours` can join a cluster of version `clusterVersion`, both x.y.z. The cluster must have the same minor
 * version as the server, or the previous minor version.
 */
export function versionFits(ours: string, clusterVersion: string): boolean {
  const [own, cluster] = [parseMinor(ours), parseMinor(clusterVersion)];
  if (own === undefined || cluster === undefined) return true;
  return own.major === cluster.major && [0, 1].includes(own.minor - cluster.minor);
}

/** Compares versions with any number of parts, treating missing parts as 0. Returns a negative number if `a` is older than `b`. */
export function compareVersions(a: string, b: string): number {
  const left = a.split(".").map(Number);
  const right = b.split(".").map(Number);
  for (let at = 0; at < Math.max(left.length, right.length); at++) {
    const difference = (left[at] ?? 0) - (right[at] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}
