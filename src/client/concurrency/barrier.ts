/**
 * Double barrier: participants ("parties") wait until enough of them have arrived, do their work, and then wait until all have finished.
 *
 * Each party has a key under `name/waiters/`. The key `name/ready` holds a revision. A party is admitted if its key was created at or
 * before that revision. Parties that arrived later wait for the next round. The stored revision only increases, so a party can simply read
 * `name/ready` again after an outage, a crash or a compaction.
 */
import { throwIfAborted } from "../../base/stack-traces.js";
import { cmp, formatId, type KeyRange, type KeyValue, type Kv, op, type RangeResult } from "../index.js";
import { acquire, Claim } from "./claim.js";
import type { LockOptions, Name } from "./types.js";
import { allUnder, keyToString, keyUnder, knownWaitOptions, type Patience, textView, WaitScope } from "./wait-scope.js";

/** A party that has entered the barrier. Disposing it leaves the barrier without waiting for the others. */
export interface Entered extends AsyncDisposable {
  /** Aborts with a LockLostError when this party loses its place in the barrier. The other parties continue without this party. */
  readonly signal: AbortSignal;
  /** Leaves the barrier, and resolves when every admitted party has left or lost its place. */
  leave(options?: Patience): Promise<void>;
}

/** Waits until `parties` parties have arrived. Parties are admitted in groups of that size, in arrival order. */
export async function barrier(
  client: Kv<unknown>,
  name: Name,
  parties: number,
  options: LockOptions = {},
): Promise<Entered> {
  if (!Number.isSafeInteger(parties) || parties < 1)
    throw new RangeError(`a barrier's party count must be a positive integer, got ${parties}`);
  const waiters = keyUnder(name, "waiters");
  const unique = crypto.randomUUID();
  const settings: BarrierSettings = { client: textView(client), name, parties };
  let admitted = 0n;
  const claim = await acquire(
    settings.client,
    {
      what: `barrier ${keyToString(name)}`,
      value: "",
      keyed: "claim",
      // Do not rejoin after an outage. The party's group may have been admitted in the meantime, and the party would then wait forever for
      // a new group.
      onOutage: "reject",
      keyFor: (lease) => keyUnder(waiters, `${formatId(lease.id)}-${unique}`),
      make: (parts) => new Claim(parts),
      wait: async (own, scope) => {
        admitted = await waitForAdmission(settings, own, scope);
      },
    },
    options,
  );
  return new Party(settings, claim, admitted);
}

interface BarrierSettings {
  readonly client: Kv;
  readonly name: Name;
  readonly parties: number;
}

/**
 * Waits until this party is admitted, and returns the revision stored in `name/ready`. A party is admitted once the stored revision reaches
 * the create revision of the party's key. Any party that sees a full group tries to advance `name/ready`.
 */
async function waitForAdmission(settings: BarrierSettings, claim: Claim, scope: WaitScope): Promise<bigint> {
  for (;;) {
    const { ready, waiting, revision, own } = await readBarrierState(settings, claim, scope);
    const admitted = BigInt(ready?.value ?? "0");
    if (admitted >= claim.fencingToken) return admitted;
    if (!own) claim.lose("deleted");
    throwIfAborted(scope.signal);
    const group = waiting.filter(({ createRevision }) => createRevision > admitted).slice(0, settings.parties);
    const last = group.at(-1);
    if (group.length === settings.parties && last !== undefined) await admit(settings, ready, last, scope);
    else await waitForChange(settings.client, allUnder(settings.name), revision + 1n, scope);
  }
}

async function readBarrierState({ client, name }: BarrierSettings, claim: Claim, scope: WaitScope) {
  const then = [
    op.get(keyUnder(name, "ready")),
    op.get(allUnder(keyUnder(name, "waiters")), { keysOnly: true, sort: { by: "create", order: "asc" } }),
  ] as const;
  const { results, header } = await scope.callWithRetry((call) =>
    client.txn({ then }, { ...call, retry: "idempotent" }),
  );
  const [ready, { kvs: waiting }] = results as [RangeResult<string>, RangeResult<string>];
  const own = waiting.some(({ createRevision }) => createRevision === claim.fencingToken);
  return { ready: ready.kvs[0], waiting, own, revision: header.revision };
}

/**
 * Admits a group by advancing `name/ready`. Does nothing if `name/ready` has changed since it was read, or if the group's last party has
 * left. The caller then reads the state again.
 */
async function admit(
  { client, name }: BarrierSettings,
  seen: KeyValue<string> | undefined,
  last: KeyValue<string>,
  scope: WaitScope,
): Promise<void> {
  const ready = keyUnder(name, "ready");
  const transaction = {
    if: [
      cmp.modRevision(ready).equal(seen?.modRevision ?? 0n),
      cmp.createRevision(last.keyBytes).equal(last.createRevision),
    ],
    then: [op.put(ready, String(last.createRevision))],
  };
  await scope.callWithRetry((call) => client.txn(transaction, call));
}

/** Waits until a key in the range changes. Also returns if the watched history was compacted, because a change may have been missed. */
async function waitForChange(client: Kv, range: KeyRange, from: bigint, scope: WaitScope): Promise<void> {
  await scope.watchUntil(client.watch(range, { from, signal: scope.signal }), (events) => events.length > 0);
}

class Party implements Entered {
  private readonly settings: BarrierSettings;
  private readonly claim: Claim;
  private readonly admitted: bigint;

  constructor(settings: BarrierSettings, claim: Claim, admitted: bigint) {
    this.settings = settings;
    this.claim = claim;
    this.admitted = admitted;
  }

  get signal(): AbortSignal {
    return this.claim.signal;
  }

  async leave(options: Patience = {}): Promise<void> {
    const { client, name } = this.settings;
    await this.claim.release();
    const range = allUnder(keyUnder(name, "waiters"));
    knownWaitOptions.check(options);
    const scope = new WaitScope(`barrier ${keyToString(name)}`, options);
    try {
      for (;;) {
        const inside = { limit: 1, keysOnly: true, createRevision: { max: this.admitted } } as const;
        const { kvs, header } = await scope.callWithRetry((call) => client.list(range, { ...inside, ...call }));
        if (kvs.length === 0) return;
        await waitForChange(client, range, header.revision + 1n, scope);
      }
    } finally {
      scope.dispose();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.claim.release();
  }
}
