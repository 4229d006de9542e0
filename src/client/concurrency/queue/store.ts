/**
 * The keys of a work queue, below `<name>/`:
 *
 * - `_queue/<position>/job/<id>`: a waiting or running job, with its {@link JobHistory}. Each claim writes this key again, and each attempt
 *   that ends with a result deletes it. So its version shows how many attempts have ended without one.
 * - `_queue/<position>/claim/<id>`: exists while the job runs. It has the worker's lease and name.
 * - `_delay/<time>/<ticket>`: a job that is due at that time, in ms since 1970, with its history.
 * - `_data/<id>`: the data of a pending or dead job.
 * - `_dead/<id>`: the attempts and the last error, as JSON.
 * - `_done/<id>`: the fencing token of the attempt that completed the job, until its lease ends.
 * - `_schedule/<name>`: a {@link ScheduleRecord}.
 *
 * A position begins with a revision that was read during `add`. So jobs sort by arrival, without a clock or a counter to contend for.
 */
import { isQueueKey, type queueParts } from "../../../base/keys/recipe-keys.js";
import { type Bytes, type Compare, cmp, type Kv, type Op, op, type TxnSpec, utf8 } from "../../index.js";
import type { Patience } from "../wait-scope.js";

/** A pending job's position, followed by its ID. Tickets sort in the order of delivery. */
export type Ticket = string;

/** The earlier attempts of a job, as JSON. */
export interface JobHistory {
  /** The number of the latest attempt, minus the writes of the job's key since its creation. */
  readonly attempts: number;
  /** The number of attempts whose handler threw. */
  readonly failures: number;
  /** The version of the job's key during its latest attempt that ran alone. */
  readonly alone?: number;
}

/** As JSON, with times in ISO 8601. */
export interface ScheduleRecord {
  /** The time up to which the schedule has added its jobs. */
  readonly until: string;
  /** The time of the next job, according to the replica that wrote the record. */
  readonly next?: string | undefined;
}

export const positionLength = 32;
/** The random end of a position. */
const suffixLength = 8;
const timeLength = 14;
const indexKey = /^([\da-f]{32})\/(job|claim)\/(.+)$/s;
const delayKey = /^([\da-f]{14})\/([\da-f]{32}.+)$/s;

/** Timeout of one request, so that a silent member does not use up the whole time. */
export const requestMsMax = 8_000;

/** A new job has no value. Commit 0c53fa8d stored the number of writes that were no attempts. */
export function parseHistory(value: Bytes | undefined): JobHistory {
  const text = value === undefined ? "" : utf8.decode(value);
  return text.startsWith("{") ? (JSON.parse(text) as JobHistory) : { attempts: -Number(text) || 0, failures: 0 };
}

export class QueueStore {
  readonly kv: Kv<Bytes>;
  readonly name: string;
  /** The prefix of the job and claim keys. */
  readonly index: string;
  /** The prefix of the delayed jobs. */
  readonly delays: string;
  private count = 0;

  constructor(kv: Kv<Bytes>, name: string) {
    if (isQueueKey(`${name}/`, ""))
      throw new TypeError("the name of a queue cannot have the part _queue, _data, _dead, _done, _delay or _schedule");
    this.kv = kv;
    this.name = name;
    this.index = this.key("queue", "");
    this.delays = this.key("delay", "");
  }

  key(part: (typeof queueParts)[number], id: string): string {
    return `${this.name}/_${part}/${id}`;
  }

  keysOf(ticket: Ticket): Readonly<Record<"id" | "job" | "claim", string>> {
    const [position, id] = [this.index + ticket.slice(0, positionLength), ticket.slice(positionLength)];
    return { id, job: `${position}/job/${id}`, claim: `${position}/claim/${id}` };
  }

  /** Returns undefined for a key of another program. */
  parse(key: string): { readonly ticket: Ticket; readonly isClaim: boolean } | undefined {
    const [, position, kind, id] = indexKey.exec(key.slice(this.index.length)) ?? [];
    return position === undefined ? undefined : { ticket: position + id, isClaim: kind === "claim" };
  }

  /** Throws for a key of another program, which could hide the delayed jobs behind it. */
  parseDelayed(key: string): { readonly ticket: Ticket; readonly dueMs: number } {
    const [, time = "", ticket] = delayKey.exec(key.slice(this.delays.length)) ?? [];
    if (ticket === undefined) throw new Error(`${JSON.stringify(key)} is no delayed job: delete that key`);
    return { ticket, dueMs: Number.parseInt(time, 16) };
  }

  async readRevision(options: Patience): Promise<bigint> {
    return (await this.kv.list(this.index, options)).header.revision;
  }

  /** Returns a ticket that sorts after those of the jobs that were added up to `revision`. */
  newTicket(revision: bigint, id: string): Ticket {
    return hex(revision, 14) + hex(this.count++, 10) + crypto.randomUUID().slice(0, suffixLength) + id;
  }

  /** Returns another ticket with the same place in the order. */
  reissue(ticket: Ticket): Ticket {
    const order = ticket.slice(0, positionLength - suffixLength);
    return order + crypto.randomUUID().slice(0, suffixLength) + ticket.slice(positionLength);
  }

  /** Returns the operation that makes a job available, at once or at a later time. */
  enqueue(ticket: Ticket, history: string | Bytes = "", dueMs = 0): Op {
    const isDue = dueMs <= Date.now();
    return op.put(
      isDue ? this.keysOf(ticket).job : `${this.delays}${hex(Math.ceil(dueMs), timeLength)}/${ticket}`,
      history,
    );
  }

  /** Returns the transaction that adds a job unless its ID is known. */
  insertion(
    ticket: Ticket,
    data: Bytes,
    dueMs?: number,
    conditions: readonly Compare[] = [],
  ): TxnSpec<readonly Op[], readonly Op<"range">[]> {
    const id = ticket.slice(positionLength);
    const [dataKey, doneKey] = [this.key("data", id), this.key("done", id)];
    return {
      if: [cmp.absent(dataKey), cmp.absent(doneKey), ...conditions],
      then: [op.put(dataKey, data), this.enqueue(ticket, "", dueMs)],
      else: [op.get(dataKey, { keysOnly: true }), op.get(doneKey)],
    };
  }
}

function hex(value: bigint | number, length: number): string {
  return value.toString(16).padStart(length, "0");
}
