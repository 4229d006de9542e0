/**
 * Mutual exclusion checker for one lock or election. Watches all contenders' keys, records each claim to hold the lock, and checks
 * afterwards that no two contenders held it at once.
 */
import { expect } from "vitest";
import { cmp, type EtcdClient, op, type Watch } from "../../../src/client/index.js";
import { type LockClaim, type LockHistory, LockValidator } from "../../checkers/lock-validator.js";

interface Change {
  readonly revision: number;
  /** Undefined for a delete. */
  readonly createRevision: number | undefined;
}

/** Returns a seeded PRNG that generates integers below `limit`. */
export function seededRandom(seed: number): (limit: number) => number {
  let state = seed >>> 0 || 1;
  return (limit) => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return (state >>> 0) % limit;
  };
}

export class ExclusionChecker implements AsyncDisposable {
  readonly claims: LockClaim[] = [];
  private readonly client: EtcdClient;
  private readonly name: string;
  private readonly watch: Watch<string>;
  private readonly changes = new Map<string, Change[]>();
  private readonly writes: { readonly claim: LockClaim; readonly revision: number }[] = [];
  private readonly reading: Promise<void>;

  /** `client` must have a fault-free connection. */
  constructor(client: EtcdClient, name: string) {
    this.client = client;
    this.name = name;
    this.watch = client.watch({ prefix: `${name}/` });
    this.reading = this.read();
  }

  async begin(): Promise<void> {
    await this.watch.started;
  }

  /** Records a claim to hold the lock, proven by a write conditional on the lock key. Returns false if the lock was lost. */
  async claim(key: string, createRevision: bigint, client = this.client): Promise<boolean> {
    const guard = cmp.createRevision(key).equal(createRevision);
    const result = await client.txn({ if: [guard], then: [op.put(this.fence, key)] });
    if (!result.succeeded) return false;
    const claim = { key, createRevision: Number(createRevision), revision: Number(result.header.revision) };
    this.claims.push(claim);
    this.writes.push({ claim, revision: claim.revision });
    return true;
  }

  /** Throws if two contenders held the lock at once, or if there were fewer than `claimsMin` claims. */
  async verify(claimsMin: number): Promise<void> {
    await this.watch.requestProgress();
    const validator = new LockValidator(this.history(), `${this.name}/`);
    for (const claim of this.claims.toSorted((a, b) => a.revision - b.revision)) validator.claimed(claim);
    for (const { claim, revision } of this.writes.toSorted((a, b) => a.revision - b.revision)) {
      validator.fenced(claim, revision);
    }
    expect(validator.findings).toEqual([]);
    expect(this.claims.length).toBeGreaterThanOrEqual(claimsMin);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.watch.close();
    await this.reading;
  }

  private get fence(): string {
    return `fence of ${this.name}`;
  }

  private async read(): Promise<void> {
    for await (const event of this.watch.events()) {
      const put = event.type === "put";
      const key = put ? event.kv.key : event.key;
      const revision = Number(put ? event.kv.modRevision : event.modRevision);
      const changes = this.changes.get(key) ?? [];
      changes.push({ revision, createRevision: put ? Number(event.kv.createRevision) : undefined });
      this.changes.set(key, changes);
    }
  }

  private history(): LockHistory {
    const at = (key: string, revision: number) => {
      const last = (this.changes.get(key) ?? []).findLast((change) => change.revision <= revision);
      return last?.createRevision === undefined ? undefined : { key, createRevision: last.createRevision };
    };
    const alive = (_from: string, _rangeEnd: string, revision: number) =>
      [...this.changes.keys()].flatMap((key) => at(key, revision) ?? []);
    return { at, alive };
  }
}
