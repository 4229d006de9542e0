/**
 * Kills all members while their key indexes are partly merged and their state files lack acknowledged writes. The files of the killed
 * members show whether a kill really hit that state.
 */
import { expect, it, vi } from "vitest";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import { Cluster } from "../support/cluster.js";
import { readStoredState } from "../support/files/state-file.js";
import { cheapest, litecd, type Member } from "../support/member.js";
import { isNightly, seedOfRun } from "../support/settings.js";
import { type Change, compareKeys, Ledger, replay, type Write } from "./history.js";
import { keepWriting, readHistory, readKeys, send, type Workload } from "./load.js";
import { SeededRandom, Writer } from "./plan.js";

/** Number of kills that must hit both states on one member. */
const hitsMin = isNightly ? 15 : 2;
const killsMax = 5 * hitsMin;
const bulkKeys = 3000;
const keysPerWrite = 100;
const writersPerMember = 3;
/** A compaction first merges the key index, at its own pace. With these flags, the merge takes a few seconds. */
const slowCompaction = ["--compaction-batch-limit=10", "--compaction-sleep-interval=10ms"];
const polling = { timeout: 60_000, interval: 10 };

class MergeCrashes {
  readonly #members: readonly Member[];
  readonly #rng: SeededRandom;
  readonly #ledger = new Ledger();
  readonly #writers: readonly (readonly Writer[])[];
  #keys = new Set<string>();
  #compactRevision = 0;

  constructor(members: readonly Member[], seed: number) {
    this.#members = members;
    this.#rng = new SeededRandom(seed);
    this.#writers = members.map(({ name }) =>
      Array.from({ length: writersPerMember }, (_, n) => new Writer(`${name}-${n}`, this.#rng)),
    );
  }

  get keyCount(): number {
    return this.#keys.size;
  }

  /** Starts a merge under load and kills the members. Returns whether a member was both merging and holding an uncommitted batch. */
  async killDuringMerge(): Promise<boolean> {
    const loads = this.#members.map((member) => new MemberLoad(member, this.#ledger, this.#keys));
    const [{ client }] = loads as [MemberLoad];
    try {
      await this.#changeBulkKeys(client);
      const writing = Promise.all(
        loads.flatMap((load, at) => (this.#writers[at] ?? []).map((writer) => keepWriting(writer, load))),
      );
      await Promise.race([writing, this.#startMerge(client).then(() => this.#moreWrites(loads))]);
      await Promise.race([writing, killWhenExposed(loads)]);
      await Promise.all(this.#members.map((member) => member.end("SIGKILL")));
      await writing;
    } finally {
      for (const load of loads) load.client.close();
    }
    return loads.some((load) => load.isExposed());
  }

  /** Checks the history since the last compaction, and all keys, on every member. */
  async verify(): Promise<void> {
    for (const { endpoint } of this.#members) {
      const client = rawClient(endpoint);
      try {
        const { revision, keys } = await vi.waitFor(() => readKeys(client), polling);
        const from = this.#compactRevision;
        expect(this.#ledger.settle(from, await readHistory(client, { from, to: revision }))).toEqual([]);
        expect(compareKeys(replay(this.#ledger.history), keys)).toEqual([]);
        this.#keys = new Set(keys.keys());
      } finally {
        client.close();
      }
    }
  }

  /** Creates, overwrites or deletes each of many keys, so that the next merge has all three kinds of change. */
  async #changeBulkKeys(client: RawClient): Promise<void> {
    for (let first = 0; first < bulkKeys; first += keysPerWrite) {
      const id = `bulk-${this.#ledger.highestSeenRevision}`;
      const changes = Array.from({ length: keysPerWrite }, (_, n): Change => {
        const key = `crash/bulk/${first + n}`;
        return this.#keys.has(key) && this.#rng.below(4) === 0
          ? { kind: "delete", key }
          : { kind: "put", key, value: id };
      });
      const write: Write = { id, changes };
      this.#compactRevision = await send(client, write);
      this.#ledger.acknowledged(this.#compactRevision, write);
    }
  }

  async #startMerge(client: RawClient): Promise<void> {
    await client.compact({ revision: BigInt(this.#compactRevision) });
    await vi.waitUntil(() => this.#members.some((member) => readStoredState(member).isPartlyMerged), polling);
  }

  async #moreWrites(loads: readonly MemberLoad[]): Promise<void> {
    const goal = this.#ledger.highestSeenRevision + 1 + this.#rng.below(100);
    await vi.waitUntil(() => loads.some(({ acknowledgedRevision }) => acknowledgedRevision >= goal), polling);
  }
}

/**
 * A member commits its batch within 90 ms, and on a busy machine a kill at a random time usually comes too late. The kill therefore directly
 * follows a response that leaves its member exposed. If all merges end first, the members are killed anyway.
 */
function killWhenExposed(loads: readonly MemberLoad[]): Promise<void> {
  const isMerging = (): boolean => loads.some(({ member }) => readStoredState(member).isPartlyMerged);
  return new Promise((resolve) => {
    for (const load of loads) {
      load.onAcknowledged = () => {
        if (load.dying || (!load.isExposed() && isMerging())) return;
        for (const each of new Set([load, ...loads])) {
          each.dying = true;
          each.member.signal("SIGKILL");
        }
        resolve();
      };
    }
  });
}

/** The state of the writers that use one member. */
class MemberLoad implements Workload {
  readonly member: Member;
  readonly ledger: Ledger;
  readonly keys: Set<string>;
  readonly client: RawClient;
  dying = false;
  /** The highest revision that this member has acknowledged, and therefore applied. */
  acknowledgedRevision = 0;
  onAcknowledged: (() => void) | undefined;

  constructor(member: Member, ledger: Ledger, keys: Set<string>) {
    this.member = member;
    this.ledger = ledger;
    this.keys = keys;
    this.client = rawClient(member.endpoint);
  }

  acknowledged(revision: number): void {
    this.acknowledgedRevision = Math.max(this.acknowledgedRevision, revision);
    this.onAcknowledged?.();
  }

  /** Whether the state file is partly merged, and lacks an acknowledged write. */
  isExposed(): boolean {
    const { isPartlyMerged, revision } = readStoredState(this.member);
    return isPartlyMerged && revision < this.acknowledgedRevision;
  }
}

it.each([1, 3])(
  "a cluster of %i loses no acknowledged write when it is killed during a merge and with an uncommitted batch",
  { timeout: 120_000 + killsMax * 30_000 },
  async (size) => {
    const program = size === 1 ? litecd : cheapest("litecd");
    await using cluster = await Cluster.start({ program, size, flags: slowCompaction });
    const { members } = cluster;
    const crashes = new MergeCrashes(members, seedOfRun(size === 1 ? 0 : 1));
    let hits = 0;
    for (let kills = 0; hits < hitsMin && kills < killsMax; kills += 1) {
      if (await crashes.killDuringMerge()) hits += 1;
      await Promise.all(members.map((member) => member.start()));
      await crashes.verify();
    }
    expect(hits).toBe(hitsMin);
    for (const member of members) {
      expect(await member.end("SIGTERM")).toBe(0);
      expect(readStoredState(member)).toMatchObject({ isLagging: false, indexedKeys: crashes.keyCount });
    }
  },
);
