/** Exports the keys of a cluster at one revision. Holds only one scan page and the IDs of the exported leases in memory. */
import { createHash } from "node:crypto";
import { formatUtc } from "../../base/text/format-numbers.js";
import { isEtcdError, type KeyValue, type Moment } from "../../client/index.js";
import type { ClusterCalls } from "../connected-cluster.js";
import { borrowed, type KeyReader, scanRange } from "../keys/ranges.js";
import { OperationError } from "../operation-error.js";
import { type ExportRecord, formatRecord, type LeaseRecord } from "./export-format.js";
import { readAuth } from "./users-and-roles.js";

interface ExportPlan {
  /** Empty for all keys. */
  readonly prefix: Uint8Array;
  /** 0n means the current revision. */
  readonly revision: bigint;
  readonly withAuth: boolean;
  /** Whether to include each key's modification time and user. */
  readonly withTimes: boolean;
}

/** The progress of an export. When the export finishes, these are its totals. */
export interface ExportState {
  keys: number;
  leases: number;
  /** Total number of keys, or undefined until the server has reported it. */
  total: number | undefined;
  revision: bigint;
}

/** Writes some lines, and resolves when ready for more. */
export type Sink = (lines: string) => Promise<void>;

export class Export {
  readonly state: ExportState = { keys: 0, leases: 0, total: undefined, revision: 0n };
  private readonly cluster: ClusterCalls;
  private readonly reader: KeyReader;
  private readonly plan: ExportPlan;
  private readonly sink: Sink;
  private readonly hash = createHash("sha256");
  private readonly seenLeases = new Set<bigint>();

  /** Keys are read through `reader`, which may be limited to the keys that the user can read. */
  constructor(cluster: ClusterCalls, reader: KeyReader, plan: ExportPlan, sink: Sink) {
    this.cluster = cluster;
    this.reader = reader;
    this.plan = plan;
    this.sink = sink;
  }

  /** Runs the export. After an RPC error, rejects without writing the end record, so that an import detects the truncation. */
  async run(): Promise<void> {
    const idleLeases = await this.begin();
    if (this.plan.withAuth) for await (const record of readAuth(this.cluster)) await this.write([record]);
    await this.writeKeys();
    // Leases without keys are exported too, since their holders may be about to attach keys.
    for (let at = 0; at < idleLeases.length; at += concurrentLeaseCallsMax) {
      const alive = (await this.fetchNewLeases(idleLeases.slice(at, at + concurrentLeaseCallsMax))).filter(
        (one) => one.remainingTtl > 0,
      );
      await this.write(alive);
    }
    const { keys, leases } = this.state;
    await this.sink(formatRecord({ kind: "end", keys, leases, sha256: this.hash.digest("hex") }));
  }

  /**
   * Chooses the export's revision and writes the header. If all keys are exported at the current revision, returns the IDs of all leases.
   * Otherwise returns an empty list.
   */
  private async begin(): Promise<readonly bigint[]> {
    const { prefix, revision, withTimes } = this.plan;
    const time = new Date().toISOString();
    const first = { ...this.cluster.longDeadline(), revision, limit: 1, keysOnly: true };
    const { header, count } = await this.reader.list(scanRange(prefix), first);
    this.state.total = count;
    this.state.revision = revision > 0n ? revision : header.revision;
    await this.write([
      { kind: "header", clusterId: header.clusterId, revision: this.state.revision, prefix, time, withTimes },
    ]);
    const isFullExport = prefix.length === 0 && revision === 0n && this.reader === this.cluster.client;
    return isFullExport ? this.cluster.client.leases.list(this.cluster.longDeadline()) : [];
  }

  private async writeKeys(): Promise<void> {
    const options = { ...this.cluster.longDeadline(), revision: this.state.revision };
    const scan = this.reader.as(borrowed).scan(scanRange(this.plan.prefix), options);
    for await (const { kvs } of scan.pages()) {
      const leases = await this.fetchNewLeases(kvs.flatMap(({ lease }) => lease ?? []));
      const timestamps = this.plan.withTimes ? await this.fetchTimestamps(kvs) : undefined;
      const keys = kvs.map(({ keyBytes: key, value, lease = 0n, createRevision, modRevision, version }) => {
        const { time, uncertain, user: modUser } = timestamps?.get(modRevision) ?? {};
        const modTime = time === undefined || uncertain === true ? undefined : formatUtc(time);
        return { kind: "key", key, value, lease, createRevision, modRevision, version, modTime, modUser } as const;
      });
      await this.write([...leases, ...keys]);
    }
  }

  /**
   * Fetches the time and user of each key's last modification. Throws OperationError if the server does not support revision
   * timestamps.
   */
  private async fetchTimestamps(kvs: readonly KeyValue<Uint8Array>[]): Promise<ReadonlyMap<bigint, Moment>> {
    const { client } = this.cluster;
    const revisions = kvs.map(({ modRevision }) => modRevision);
    // The request needs a key range that the user can read, so use the range from this page's first key to its last key.
    const [first, last] = [kvs[0]?.keyBytes ?? "", kvs.at(-1)?.keyBytes ?? new Uint8Array()];
    const range = { from: first, to: Buffer.concat([last, Uint8Array.of(0)]) };
    return await client.moments(range, revisions, this.cluster.longDeadline()).catch((error: unknown) => {
      if (!isEtcdError(error, "Unsupported")) throw error;
      throw new OperationError("failed", error.message, { cause: error });
    });
  }

  /** Returns the records of the leases that have not been seen before. */
  private async fetchNewLeases(ids: readonly bigint[]): Promise<readonly LeaseRecord[]> {
    const unknown = [...new Set(ids)].filter((id) => !this.seenLeases.has(id));
    for (const id of unknown) this.seenLeases.add(id);
    return Promise.all(
      unknown.map(async (id) => {
        const lease = await this.cluster.client.leases.timeToLive(id, this.cluster.longDeadline());
        return { kind: "lease", id, grantedTtl: lease?.grantedTtl ?? 0, remainingTtl: lease?.ttl ?? 0 } as const;
      }),
    );
  }

  private async write(records: readonly ExportRecord[]): Promise<void> {
    if (records.length === 0) return;
    const lines = records.map(formatRecord).join("");
    this.hash.update(lines);
    await this.sink(lines);
    for (const { kind } of records) {
      if (kind === "key") this.state.keys++;
      else if (kind === "lease") this.state.leases++;
    }
  }
}

/** Maximum concurrent lease requests. */
const concurrentLeaseCallsMax = 512;
