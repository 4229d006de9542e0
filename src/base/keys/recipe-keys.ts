/** Recognizes the keys of locks, elections and work queues, which can share a name. */

/** The folders that a work queue has below its name. */
export const queueParts = ["queue", "data", "dead", "done", "delay", "schedule"] as const;

const queuePart = new RegExp(`/_(?:${queueParts.join("|")})/`);

/** Whether a key below `<name>/` belongs to a work queue of that name, or of a name below it. */
export function isQueueKey(key: string, name: string): boolean {
  return queuePart.test(key.slice(name.length));
}

/** A claim's key is `<name>/<lease id in hex>`. The SDK's semaphores append a UUID, and its read-write locks also insert their mode. */
const claimPattern =
  /^(?<name>.*?)\/(?:(?<id>-?[\da-f]+)|(?:(?<mode>read|write)\/)?(?<ownId>-?[\da-f]+)-[\da-f-]{36})$/s;

interface ClaimKey {
  readonly name: string;
  readonly kind: string;
  /** In hex, without leading zeros. */
  readonly lease: string;
}

/** Returns undefined unless the key has the form of a claim on a lock, semaphore or election. */
export function parseClaimKey(key: string): ClaimKey | undefined {
  const { name = "", id, mode = "semaphore", ownId = id } = claimPattern.exec(key)?.groups ?? {};
  return ownId === undefined
    ? undefined
    : { name, kind: id === undefined ? mode : "lock", lease: ownId.replace(/^0+(?=.)/, "") };
}

/** Returns undefined if the key is no claim of its lease. */
export function parseClaim(key: string, lease: bigint | undefined): ClaimKey | undefined {
  const claim = parseClaimKey(key);
  return claim?.lease === lease?.toString(16) ? claim : undefined;
}
