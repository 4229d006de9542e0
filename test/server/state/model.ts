/** A naive reference model of the state machine. It stores every version of every key in one list and scans the list for every query. */
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import type {
  Compare,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
  TxnResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import type {
  Applied,
  Change,
  CommandBody,
  CommandResult,
  RangeResult,
  RevisionChanges,
} from "../../../src/server/state/types.js";
import { failure as failureMessage } from "./state-fixture.js";

interface Version {
  readonly revision: number;
  readonly key: string;
  readonly deleted: boolean;
  readonly create: number;
  readonly version: number;
  readonly value: string;
  readonly lease: bigint;
}

/** The model's outcome of one command. Keys and values are latin1 strings. */
export interface ModelOutcome {
  readonly failure: string | undefined;
  readonly revision: number;
  readonly events: readonly string[];
  readonly result: ModelResult;
}

/** A command's result as text: previous pairs, counts, and for a transaction one result per operation. */
export type ModelResult = string | readonly ModelResult[];

interface Path {
  readonly succeeded: boolean;
  readonly steps: readonly (RequestOp | Path)[];
}

class Failure extends Error {}

const fail = (wire: { readonly message: string }): never => {
  throw new Failure(wire.message);
};
export const latin1 = (data: Uint8Array): string => Buffer.from(data).toString("latin1");

/** Formats all fields of a pair on one line. */
export function show(kv: KeyValue): string {
  const { createRevision, modRevision, version, lease } = kv;
  return `${latin1(kv.key)}=${latin1(kv.value)} c${createRevision} m${modRevision} v${version} l${lease}`;
}

function showVersion({ key, value, create, revision, version, lease }: Version): string {
  return `${key}=${value} c${create} m${revision} v${version} l${lease}`;
}

export function inRange(key: string, from: string, rangeEnd: string): boolean {
  if (rangeEnd === "") return key === from;
  return rangeEnd === "\0" ? key >= from : key >= from && key < rangeEnd;
}

export class Model {
  history: Version[] = [];
  /** Remaining TTL of each lease, in seconds. 0 means the full TTL. */
  leases = new Map<bigint, number>();
  /** The role of each member, by ID. */
  members = new Map<bigint, "voter" | "learner">();
  removed = new Set<bigint>();
  revision = 1;
  compactRevision = -1;

  /** Returns a copy that later commands do not change. */
  copy(): Model {
    return Object.assign(new Model(), structuredClone(Object.fromEntries(Object.entries(this))));
  }

  apply(body: CommandBody): ModelOutcome {
    let result: ModelResult = "";
    const saved = { history: [...this.history], leases: new Map(this.leases), revision: this.revision };
    try {
      result = this.#execute(body);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      Object.assign(this, saved);
      return { failure: error.message, revision: this.revision, events: [], result: "" };
    }
    const fresh = this.history.slice(saved.history.length);
    if (fresh.length > 0) this.revision += 1;
    return {
      failure: undefined,
      revision: this.revision,
      events: fresh.map((version) => this.#event(version)),
      result,
    };
  }

  /** Formats an event as `put a=… c… m… v… l… <- previous` or `delete a m… <- previous`. */
  #event(version: Version): string {
    const what = version.deleted ? `delete ${version.key} m${version.revision}` : `put ${showVersion(version)}`;
    if (!version.deleted && version.create === version.revision) return what;
    const before = version.revision - 1;
    const previous = before < this.compactRevision ? undefined : this.at(version.key, before);
    return previous === undefined ? what : `${what} <- ${showVersion(previous)}`;
  }

  /** Returns the events since revision `from`, grouped by revision, with their previous values unless those are compacted. */
  eventsSince(from: number): Map<number, string[]> {
    const events = new Map<number, string[]>();
    for (const version of this.history) {
      if (version.revision < from || this.#isCompactedAway(version)) continue;
      const list = events.get(version.revision) ?? [];
      list.push(this.#event(version));
      events.set(version.revision, list);
    }
    return events;
  }

  /** Within the compact revision itself, compaction keeps only the last change of each key. */
  #isCompactedAway(version: Version): boolean {
    if (version.revision > this.compactRevision) return false;
    const last = this.history.findLast(({ key, revision }) => key === version.key && revision === version.revision);
    return last !== version;
  }

  /** Returns the number of rows of `rev` and `cur` that remain after a finished compaction. */
  rowsLeft(): { changes: number; keys: number } {
    const remaining = this.history.filter((version) => {
      if (version.revision > this.compactRevision) return true;
      const successor = this.history.find((one, at) => one.key === version.key && at > this.history.indexOf(version));
      if (successor !== undefined && successor.revision <= this.compactRevision) return false;
      return !version.deleted || version.revision === this.compactRevision;
    });
    return { changes: remaining.length, keys: new Set(remaining.map(({ key }) => key)).size };
  }

  /** Returns the live version of a key at a revision. */
  at(key: string, revision: number): Version | undefined {
    const version = this.history.findLast((one) => one.key === key && one.revision <= revision);
    return version === undefined || version.deleted ? undefined : version;
  }

  alive(from: string, rangeEnd: string, revision = Number.POSITIVE_INFINITY): Version[] {
    const keys = [...new Set(this.history.map(({ key }) => key))].filter((key) => inRange(key, from, rangeEnd));
    return keys.toSorted(compareText).flatMap((key) => this.at(key, revision) ?? []);
  }

  leaseKeys(lease: bigint): string[] {
    return this.alive("\0", "\0").flatMap((version) => (version.lease === lease ? [version.key] : []));
  }

  /** `newest` is the revision that counts as current. Inside a transaction it includes the transaction's own changes. */
  range(request: RangeRequest, newest = this.revision): { lines: string[]; count: number; more: boolean } | string {
    const wanted = Number(request.revision);
    if (wanted > this.revision) return status.FutureRev.message;
    if (wanted > 0 && wanted < this.compactRevision) return status.Compacted.message;
    const found = this.alive(latin1(request.key), latin1(request.rangeEnd), wanted > 0 ? wanted : newest);
    const count = found.length;
    if (request.countOnly) return { lines: [], count, more: false };
    const limit = request.limit > 0n ? Number(request.limit) : Number.POSITIVE_INFINITY;
    const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
    const passes = ({ revision, create }: Version): boolean =>
      (minModRevision === 0n || revision >= minModRevision) &&
      (maxModRevision === 0n || revision <= maxModRevision) &&
      (minCreateRevision === 0n || create >= minCreateRevision) &&
      (maxCreateRevision === 0n || create <= maxCreateRevision);
    const anyFilter = [minModRevision, maxModRevision, minCreateRevision, maxCreateRevision].some(
      (bound) => bound !== 0n,
    );
    let remaining = found.filter(passes);
    if (request.sortOrder === 0 && !anyFilter) remaining = remaining.slice(0, limit + 1);
    const sign = request.sortOrder === 2 ? -1 : 1;
    const sortKeys: ((version: Version) => string | number)[] = [
      ({ key }) => key,
      ({ version }) => version,
      ({ create }) => create,
      ({ revision }) => revision,
      ({ value }) => value,
    ];
    const by = sortKeys[request.sortTarget] ?? (({ key }) => key);
    remaining = remaining.toSorted((a, b) => sign * compareText(by(a), by(b)));
    const lines = remaining
      .slice(0, limit)
      .map((version) => showVersion({ ...version, value: request.keysOnly ? "" : version.value }));
    return { lines, count, more: remaining.length > limit };
  }

  #execute(body: CommandBody): ModelResult {
    switch (body.$case) {
      case "put":
        if (body.value.lease !== 0n && !this.leases.has(body.value.lease)) fail(status.LeaseNotFound);
        this.#assertExistsIfReused(body.value, this.at(latin1(body.value.key), this.revision));
        return this.#put(body.value);
      case "deleteRange":
        return this.#delete(body.value);
      case "txn":
        return this.#txn(body.value);
      case "compact":
        this.#compact(Number(body.value.revision));
        return "";
      case "leaseGrant":
        if (this.leases.has(body.value.id)) fail(status.LeaseExist);
        this.leases.set(body.value.id, 0);
        return "";
      case "leaseRevoke":
        if (!this.leases.has(body.value.id)) fail(status.LeaseNotFound);
        for (const key of this.leaseKeys(body.value.id)) this.#deleteKeys(key, "");
        this.leases.delete(body.value.id);
        return "";
      case "leaseCheckpoint":
        for (const { id, remainingSeconds } of body.value.leases) {
          if (this.leases.has(id)) this.leases.set(id, Number(remainingSeconds));
        }
        return "";
      case "memberAdd":
        this.members.set(body.value.id, body.value.learner ? "learner" : "voter");
        return "";
      case "memberRemove":
        this.members.delete(body.value.id);
        this.removed.add(body.value.id);
        return "";
      case "memberPromote":
        this.members.set(body.value.id, "voter");
        return "";
      case "memberUpdate":
        return "";
      case "alarm":
      case "memberPublish":
      case "skipRevisions":
      case "clusterVersionSet":
      case "timeMark":
      case "downgrade":
      case "trustSet":
      case "moved":
      case "auth":
        throw new Error(`the model does not support ${body.$case}`);
    }
  }

  #compact(revision: number): void {
    if (revision > this.revision) fail(status.FutureRev);
    if (revision <= this.compactRevision) fail(status.Compacted);
    this.compactRevision = revision;
  }

  #assertExistsIfReused(request: { ignoreValue: boolean; ignoreLease: boolean }, current: Version | undefined): void {
    if ((request.ignoreValue || request.ignoreLease) && current === undefined) fail(status.KeyNotFound);
  }

  #put(request: PutRequest): string {
    const key = latin1(request.key);
    const current = this.at(key, Number.POSITIVE_INFINITY);
    const revision = this.revision + 1;
    this.history.push({
      revision,
      key,
      deleted: false,
      create: current?.create ?? revision,
      version: (current?.version ?? 0) + 1,
      value: request.ignoreValue ? (current?.value ?? "") : latin1(request.value),
      lease: request.ignoreLease ? (current?.lease ?? 0n) : request.lease,
    });
    return current !== undefined && request.prevKv ? showVersion(current) : "";
  }

  #delete(request: DeleteRangeRequest): string {
    const found = this.#deleteKeys(latin1(request.key), latin1(request.rangeEnd));
    return `${found.length}: ${request.prevKv ? found.map(showVersion).join(", ") : ""}`;
  }

  #deleteKeys(from: string, rangeEnd: string): Version[] {
    const found = this.alive(from, rangeEnd);
    const revision = this.revision + 1;
    for (const { key } of found) {
      this.history.push({ revision, key, deleted: true, create: 0, version: 0, value: "", lease: 0n });
    }
    return found;
  }

  #txn(request: TxnRequest): ModelResult {
    const path = this.#path(request);
    const steps = flatten(path);
    const deleted: [from: string, rangeEnd: string][] = [];
    for (const { request: step } of steps) {
      if (step?.$case === "requestDeleteRange") deleted.push([latin1(step.value.key), latin1(step.value.rangeEnd)]);
      if (step?.$case !== "requestPut") continue;
      const key = latin1(step.value.key);
      const gone = deleted.some(([from, rangeEnd]) => inRange(key, from, rangeEnd));
      this.#assertExistsIfReused(step.value, gone ? undefined : this.at(key, this.revision));
      if (step.value.lease !== 0n && !this.leases.has(step.value.lease)) fail(status.LeaseNotFound);
    }
    for (const { request: step } of steps) {
      if (step?.$case !== "requestRange") continue;
      if (step.value.revision < 0n && step.value.revision < this.compactRevision) fail(status.Compacted);
      const result = this.range(step.value);
      if (typeof result === "string") fail({ message: result });
    }
    const size = this.history.length;
    return this.#run(path, () => (this.history.length > size ? this.revision + 1 : this.revision));
  }

  #run({ succeeded, steps }: Path, now: () => number): ModelResult {
    const results = steps.map((step): ModelResult => {
      if ("steps" in step) return this.#run(step, now);
      const { request } = step;
      if (request?.$case === "requestPut") return [this.#put(request.value), `r${now()}`];
      if (request?.$case === "requestDeleteRange") return [this.#delete(request.value), `r${now()}`];
      if (request?.$case !== "requestRange") throw new Error("unknown txn operation");
      return [JSON.stringify(this.range(request.value, now())), `r${now()}`];
    });
    return [String(succeeded), ...results];
  }

  #path({ compare, success, failure }: TxnRequest): Path {
    const succeeded = compare.every((condition) => this.holds(condition));
    const steps = (succeeded ? success : failure).map((step) =>
      step.request?.$case === "requestTxn" ? this.#path(step.request.value) : step,
    );
    return { succeeded, steps };
  }

  holds(condition: Compare): boolean {
    const found = this.alive(latin1(condition.key), latin1(condition.rangeEnd));
    if (found.length === 0) return condition.target !== 3 && this.#matches(condition, undefined);
    return found.every((version) => this.#matches(condition, version));
  }

  #matches({ target, result, targetUnion }: Compare, version: Version | undefined): boolean {
    const stored = [version?.version, version?.create, version?.revision, version?.value, version?.lease][target];
    const kinds = ["version", "createRevision", "modRevision", "value", "lease"];
    const given = targetUnion?.$case === kinds[target] ? targetUnion?.value : undefined;
    const order =
      target === 3
        ? compareText(String(stored), given instanceof Uint8Array ? latin1(given) : "")
        : compareText(BigInt(stored ?? 0), typeof given === "bigint" ? given : 0n);
    return [order === 0, order > 0, order < 0, order !== 0][result] ?? false;
  }
}

function compareText<T extends string | number | bigint>(a: T, b: T): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

/** Returns the operations of the selected branches, with nested transactions inlined. */
function flatten({ steps }: Path): RequestOp[] {
  return steps.flatMap((step) => ("steps" in step ? flatten(step) : [step]));
}

/** Converts a range result to the model's format. */
export function showRange({ kvs, count, more }: Pick<RangeResult, "kvs" | "count" | "more">): {
  lines: string[];
  count: number;
  more: boolean;
} {
  return { lines: kvs.map(show), count, more };
}

function showChange(change: Change): string {
  const { kind, kv } = change;
  const what = kind === "put" ? `put ${show(kv)}` : `delete ${latin1(kv.key)} m${kv.modRevision}`;
  const former = change.previous();
  return former === undefined ? what : `${what} <- ${show(former)}`;
}

/** Converts an applied entry to the model's format. */
export function outcome(applied: Applied): ModelOutcome {
  const events = Array.from(applied.changes?.changes ?? [], showChange);
  return {
    failure: failureMessage(applied),
    revision: applied.result.revision,
    events,
    result: showResult(applied.result),
  };
}

/** Converts watch history to the model's format. */
export function watched(found: readonly RevisionChanges[]): [number, string[]][] {
  return found.map(({ revision, changes }) => [revision, changes.map(showChange)]);
}

/** Converts a command's result to the model's format. */
export function showResult(result: CommandResult): ModelResult {
  if (result.kind === "failed") return "";
  const { response } = result;
  if (response.kind === "put") return response.previous === undefined ? "" : show(response.previous);
  if (response.kind === "deleteRange") return `${response.deleted}: ${response.previous.map(show).join(", ")}`;
  return response.kind === "txn" ? showTxn(response.response) : "";
}

export function showTxn({ succeeded, responses }: TxnResponse): ModelResult {
  const results = responses.map(({ response }): ModelResult => {
    switch (response?.$case) {
      case "responsePut":
        return [response.value.prevKv === undefined ? "" : show(response.value.prevKv), showHeader(response.value)];
      case "responseDeleteRange":
        return [
          `${response.value.deleted}: ${response.value.prevKvs.map(show).join(", ")}`,
          showHeader(response.value),
        ];
      case "responseRange":
        return [
          JSON.stringify(showRange({ ...response.value, count: Number(response.value.count) })),
          showHeader(response.value),
        ];
      case "responseTxn":
        return showTxn(response.value);
      case undefined:
        return "nothing";
    }
  });
  return [String(succeeded), ...results];
}

function showHeader({ header }: { header: { revision: bigint } | undefined }): string {
  return `r${header?.revision}`;
}
