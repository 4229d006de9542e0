/** Checks the records of a chaos run against the guarantees. It does no I/O, so its tests can inject violations. */
import { LeaseValidator } from "../checkers/lease-validators.js";
import { WatchValidator } from "../checkers/watch-validators.js";
import { checkLinearizable } from "../checkers/wing-gong.js";
import { settle } from "../checkers/wing-gong-history.js";
import { ownPrefix, type RunState, type SerializableRead } from "./clients.js";
import { type HeldLease, keysPerLease, leasePrefix } from "./lease-holders.js";
import type { StoreHistory } from "./store-history.js";
import { formatChange, type WatchSession } from "./watchers.js";

/** All records of a run. */
export interface Evidence extends RunState {
  readonly sessions: readonly WatchSession[];
  readonly leases: readonly HeldLease[];
}

const tolerance = { rateMax: 1.05, lateMs: 5_000 };

/** Returns descriptions of the violated guarantees, or an empty array if there are none. */
export function verify(evidence: Evidence, history: StoreHistory): string[] {
  const { operations, wrong } = settle(evidence.operations, history.revisions(), (key) => key.startsWith(ownPrefix));
  const verdict = checkLinearizable(operations);
  return [
    ...history.violations,
    ...wrong,
    ...(verdict.kind === "linearizable" ? [] : [`${verdict.kind}: ${verdict.report}`]),
    ...checkNotAppliedWrites(evidence, history),
    ...evidence.serializableReads.flatMap((read) => checkSerializableRead(read, history)),
    ...evidence.sessions.flatMap((session) => checkWatch(session, history)),
    ...leases(evidence.leases, history),
  ];
}

/** Checks that no write that was reported as not applied appears in the history. */
function checkNotAppliedWrites({ notApplied }: Evidence, history: StoreHistory): string[] {
  const values = new Set(
    history
      .revisions()
      .flatMap(({ changes }) => changes.flatMap((change) => (change.kind === "put" ? [change.value] : []))),
  );
  return notApplied.flatMap(({ steps }) =>
    steps.flatMap((one) =>
      one.kind === "put" && values.has(one.value)
        ? [`wrong outcome: ${one.key}=${one.value} was written but reported as not applied`]
        : [],
    ),
  );
}

function checkSerializableRead({ member, key, revision, found }: SerializableRead, history: StoreHistory): string[] {
  const [want, have] = [history.at(key, revision), found].map((state) => JSON.stringify(state ?? "absent"));
  if (revision > history.revision) return [`${member} responded at revision ${revision}, which never existed`];
  return want === have ? [] : [`${member} returned ${key} at ${revision} as ${have}, expected ${want}`];
}

function checkWatch({ member, wish, createdRevision, messages }: WatchSession, history: StoreHistory): string[] {
  const validator = new WatchValidator(wish, createdRevision, history, formatChange);
  for (const message of messages) {
    if (message.kind === "events") validator.events(message.events, { fragment: false });
    else validator.progress(message.revision);
  }
  return validator.findings.map(
    ({ problem, detail }) =>
      `watch at ${member} ${JSON.stringify(wish)} created at ${createdRevision}: ${problem}: ${detail}`,
  );
}

/** Checks that no lease expires early or is renewed after expiry, and that its keys are deleted together. */
function leases(held: readonly HeldLease[], history: StoreHistory): string[] {
  const validator = new LeaseValidator(tolerance);
  const wrong: string[] = [];
  for (const lease of held) {
    validator.granted(lease.id, lease.ttlSeconds, lease.grantedMs);
    const ends = new Set(deletionRevisions(lease, history));
    if (ends.size > 1) wrong.push(`lease ${lease.id}: its keys were deleted at revisions ${[...ends].join(" and ")}`);
    const [end] = ends;
    const endedMs = end === undefined ? Infinity : history.firstSeenMs(end);
    const wasRevoked = lease.revokedMs !== undefined && lease.revokedMs < endedMs;
    for (const { sentMs, ttlSeconds } of lease.renewals) {
      if (sentMs < endedMs) validator.renewed(lease.id, ttlSeconds, sentMs);
    }
    if (end !== undefined) validator.revoked(lease.id, wasRevoked ? "asked" : "expired", endedMs);
    for (const { sentMs, ttlSeconds } of lease.renewals) {
      if (sentMs >= endedMs) validator.renewed(lease.id, ttlSeconds, sentMs);
    }
  }
  return [...wrong, ...validator.findings.map(({ problem, detail }) => `lease: ${problem}: ${detail}`)];
}

/** The revisions in which the lease's keys were deleted. */
function deletionRevisions({ id }: HeldLease, history: StoreHistory): number[] {
  const keys = Array.from({ length: keysPerLease }, (_, number) => `${leasePrefix}${id}/${number}`);
  return keys.flatMap((key) => {
    const last = history.changesOf(key).at(-1);
    return last?.kind === "delete" ? [last.revision] : [];
  });
}
