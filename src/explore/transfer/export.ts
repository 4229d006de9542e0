/**
 * Writes the keys of a cluster at one revision as the lines of an export. What is in memory at a time is a page of the scan, and the
 * ids of the leases that were met.
 */
import { createHash } from "node:crypto";
import { utcText } from "../../base/shown-numbers.js";
import { isEtcdError, type KeyValue, type Moment } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import { borrowed, type KeyReader, scanRange } from "../keys/ranges.js";
import type { ClusterCalls } from "../reached-cluster.js";
import { type ExportRecord, type LeaseRecord, lineOf } from "./export-file.js";
import { readAuth } from "./users-and-roles.js";

interface ExportPlan {
  /** Empty for all keys. */
  readonly prefix: Uint8Array;
  /** 0n is the present revision. */
  readonly revision: bigint;
  readonly withAuth: boolean;
  /** Whether it says when and by whom each key was last written. */
  readonly withTimes: boolean;
}

/** How far an export has come, and in the end what it holds. */
export interface ExportState {
  keys: number;
  leases: number;
  /** How many keys there are; undefined until the server has told. */
  total: number | undefined;
  revision: bigint;
}

/** Takes some lines; resolves when it wants more. */
export type Sink = (lines: string) => Promise<void>;

export class Export {
  readonly state: ExportState = { keys: 0, leases: 0, total: undefined, revision: 0n };
  private readonly cluster: ClusterCalls;
  private readonly reader: KeyReader;
  private readonly plan: ExportPlan;
  private readonly sink: Sink;
  private readonly hash = createHash("sha256");
  private readonly leasesMet = new Set<bigint>();

  /** `reader` gives the keys. */
  constructor(cluster: ClusterCalls, reader: KeyReader, plan: ExportPlan, sink: Sink) {
    this.cluster = cluster;
    this.reader = reader;
    this.plan = plan;
    this.sink = sink;
  }

  /** Rejects with what a call throws. The last line is missing then, by which a reader knows that the export is not whole. */
  async run(): Promise<void> {
    const idleLeases = await this.begin();
    if (this.plan.withAuth) for await (const record of readAuth(this.cluster)) await this.write([record]);
    await this.writeKeys();
    // A lease without keys is exported, too: its holder may be about to put some.
    for (let at = 0; at < idleLeases.length; at += leasesAtOnce) {
      const alive = (await this.leasesOf(idleLeases.slice(at, at + leasesAtOnce))).filter(
        (one) => one.remainingTtl > 0,
      );
      await this.write(alive);
    }
    const { keys, leases } = this.state;
    await this.sink(lineOf({ kind: "end", keys, leases, sha256: this.hash.digest("hex") }));
  }

  /** Pins the revision. Returns all leases of the cluster if everything is exported as it is at present, and otherwise none. */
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
    const isWhole = prefix.length === 0 && revision === 0n && this.reader === this.cluster.client;
    return isWhole ? this.cluster.client.leases.list(this.cluster.longDeadline()) : [];
  }

  private async writeKeys(): Promise<void> {
    const options = { ...this.cluster.longDeadline(), revision: this.state.revision };
    const scan = this.reader.as(borrowed).scan(scanRange(this.plan.prefix), options);
    for await (const { kvs } of scan.pages()) {
      const leases = await this.leasesOf(kvs.flatMap(({ lease }) => lease ?? []));
      const moments = this.plan.withTimes ? await this.momentsOf(kvs) : undefined;
      const keys = kvs.map(({ keyBytes: key, value, lease = 0n, createRevision, modRevision, version }) => {
        const { time, uncertain, user: modUser } = moments?.get(modRevision) ?? {};
        const modTime = time === undefined || uncertain === true ? undefined : utcText(time);
        return { kind: "key", key, value, lease, createRevision, modRevision, version, modTime, modUser } as const;
      });
      await this.write([...leases, ...keys]);
    }
  }

  /** Throws Failure (1) if the server does not know. */
  private async momentsOf(kvs: readonly KeyValue<Uint8Array>[]): Promise<ReadonlyMap<bigint, Moment>> {
    const { client } = this.cluster;
    const revisions = kvs.map(({ modRevision }) => modRevision);
    // From the first key to the last one, between which this user may read everything.
    const [first, last] = [kvs[0]?.keyBytes ?? "", kvs.at(-1)?.keyBytes ?? new Uint8Array()];
    const range = { from: first, to: Buffer.concat([last, Uint8Array.of(0)]) };
    return await client.moments(range, revisions, this.cluster.longDeadline()).catch((error: unknown) => {
      if (!isEtcdError(error, "Unsupported")) throw error;
      throw new Failure(ExitCode.Error, error.message, { cause: error });
    });
  }

  /** Records of those leases that were not met before. */
  private async leasesOf(ids: readonly bigint[]): Promise<readonly LeaseRecord[]> {
    const unknown = [...new Set(ids)].filter((id) => !this.leasesMet.has(id));
    for (const id of unknown) this.leasesMet.add(id);
    return Promise.all(
      unknown.map(async (id) => {
        const lease = await this.cluster.client.leases.timeToLive(id, this.cluster.longDeadline());
        return { kind: "lease", id, grantedTtl: lease?.grantedTtl ?? 0, remainingTtl: lease?.ttl ?? 0 } as const;
      }),
    );
  }

  private async write(records: readonly ExportRecord[]): Promise<void> {
    if (records.length === 0) return;
    const lines = records.map(lineOf).join("");
    this.hash.update(lines);
    await this.sink(lines);
    for (const { kind } of records) {
      if (kind === "key") this.state.keys++;
      else if (kind === "lease") this.state.leases++;
    }
  }
}

/** Requests about leases that are under way at a time. */
const leasesAtOnce = 512;
