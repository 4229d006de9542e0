/**
 * Hashes and verifies passwords with bcrypt, which is deliberately slow and therefore runs on worker threads. The threads start on first
 * use.
 */

import { availableParallelism } from "node:os";
import { Worker } from "node:worker_threads";
import { Code, status, WireError, type WireStatus } from "../../../../proto/status.js";
import { abortError } from "../../../base/async/cancellation.js";
import { FairQueue, type Queued } from "../../../base/async/fair-queue.js";
import { resolvePackage } from "../../../base/lazy-packages.js";
import { ensureWorkingDirectory } from "../../../runtime/os-integration.js";
import { type CallContext, connectionId, remoteHost } from "../../../serving/grpc/handler-types.js";

type PasswordCall = Pick<CallContext, "signal" | "remote" | "metadata" | "account">;

export interface Passwords {
  /** Rejects with TooManyRequests if the queue is full and the caller's address has the most passwords in it. */
  hash(password: string, call: PasswordCall): Promise<string>;
  /** Checks a password against `hash`. If `hash` is missing or malformed, the check fails but takes as long as for a wrong password. */
  matches(password: string, hash: string | undefined, call: PasswordCall): Promise<boolean>;
  /** Stops the threads, and rejects pending requests with Stopped. */
  close(): Promise<void>;
}

/** Maximum password length. bcrypt ignores any further bytes, so longer passwords are rejected, as in etcd. */
export const passwordBytesMax = 72;

/** Length of a bcrypt hash, in characters. */
const hashLength = 60;

export const bcryptCostDefault = 10;

export function isBcryptCost(cost: number): boolean {
  return Number.isInteger(cost) && cost >= 4 && cost <= 31;
}

export interface PasswordThreadsOptions {
  /** bcrypt cost: the base-2 logarithm of the number of rounds, from 4 to 31. */
  readonly cost: number;
}

/** Maximum number of queued passwords: 20 s of work for one thread at the default cost. */
export const waitingMax = 256;
const threadsMax = 4;
/** Approximate time of one round of bcrypt. On a busy machine, the measured time would make a single login look like a high load. */
const roundMs = 0.06;

type Work =
  | { readonly kind: "hash"; readonly password: string; readonly cost: number }
  | { readonly kind: "matches"; readonly password: string; readonly hash: string };

interface Job extends Queued {
  readonly work: Work;
  readonly call: PasswordCall;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: WireError) => void;
}

/**
 * Source code of the worker threads. It is a string because no separate JavaScript file exists when the server runs from its TypeScript
 * sources or from a bundle. An invalid bcrypt hash matches no password.
 */
const threadSource = `
const { parentPort, workerData } = require("node:worker_threads");
const bcrypt = require(workerData);
const matches = (password, hash) => {
  try { return bcrypt.compareSync(password, hash); } catch { return false; }
};
parentPort.on("message", ({ kind, password, hash, cost }) =>
  parentPort.postMessage(kind === "hash" ? bcrypt.hashSync(password, cost) : matches(password, hash)));
`;

export class PasswordThreads implements Passwords {
  private readonly cost: number;
  private readonly waiting = new FairQueue<Job>();
  private readonly idle: Worker[] = [];
  private readonly busy = new Map<Worker, Job>();
  private readonly threadsMax = Math.max(1, Math.min(threadsMax, availableParallelism() - 1));
  /** Path of the bcrypt package, resolved on first use. */
  private bcrypt: string | undefined;
  private closed = false;

  constructor({ cost }: PasswordThreadsOptions) {
    this.cost = cost;
  }

  hash(password: string, call: PasswordCall): Promise<string> {
    return this.submit<string>({ kind: "hash", password, cost: this.cost }, call);
  }

  matches(password: string, hash: string | undefined, call: PasswordCall): Promise<boolean> {
    const comparable = hash?.length === hashLength ? hash : this.dummyHash();
    return this.submit<boolean>({ kind: "matches", password, hash: comparable }, call);
  }

  async close(): Promise<void> {
    this.closed = true;
    const stopped = new WireError(status.Stopped);
    for (let [job] = this.waiting.next(); job !== undefined; [job] = this.waiting.next()) {
      this.waiting.delete(job);
      job.reject(stopped);
    }
    for (const job of this.busy.values()) job.reject(stopped);
    const workers = [...this.idle.splice(0), ...this.busy.keys()];
    this.busy.clear();
    await Promise.all(workers.map((worker) => worker.terminate()));
  }

  /** Returns a hash that matches no password. The hash is well-formed and has the configured cost. */
  private dummyHash(): string {
    return `$2b$${String(this.cost).padStart(2, "0")}$${".".repeat(53)}`;
  }

  private async submit<T>(work: Work, call: PasswordCall): Promise<T> {
    if (this.closed) throw new WireError(status.Stopped);
    this.bcrypt ??= bcryptFile();
    // The user is only claimed, so the client is the address. Otherwise anyone could lock out root by using its name.
    const owner = { client: remoteHost(call.remote), connection: connectionId(call) };
    return new Promise<T>((resolve, reject) => {
      const job = { owner, work, call, resolve: resolve as (result: unknown) => void, reject };
      this.waiting.add(job);
      for (const dropped of this.waiting.trim(waitingMax, job)) dropped.reject(new WireError(status.TooManyRequests));
      this.startWaiting();
    });
  }

  private startWaiting(): void {
    for (let [job] = this.waiting.next(); job !== undefined; [job] = this.waiting.next()) {
      if (job.call.signal.aborted) job.reject(abortError(job.call.signal));
      else {
        const worker = this.idle.pop() ?? this.newThread();
        if (worker === undefined) return;
        this.busy.set(worker, job);
        this.waiting.charge(job.owner, 1);
        job.call.account?.addCost(roundMs * 2 ** this.cost);
        worker.postMessage(job.work, []);
      }
      this.waiting.delete(job);
    }
  }

  /** Starts a worker thread, or returns undefined if the thread limit is reached. */
  private newThread(): Worker | undefined {
    if (this.busy.size >= this.threadsMax) return undefined;
    ensureWorkingDirectory();
    const worker = new Worker(threadSource, { eval: true, workerData: this.bcrypt });
    worker.unref();
    worker.on("message", (result: unknown) => {
      this.busy.get(worker)?.resolve(result);
      this.busy.delete(worker);
      this.idle.push(worker);
      this.startWaiting();
    });
    worker.on("error", (cause) => {
      this.busy.get(worker)?.reject(new WireError(threadFailed, { cause }));
      this.busy.delete(worker);
      this.startWaiting();
    });
    return worker;
  }
}

const threadFailed: WireStatus = { code: Code.INTERNAL, message: "etcdserver: the password hashing thread failed" };

/** Resolves the path of bcryptjs, an optional dependency that is needed only for password authentication. */
function bcryptFile(): string {
  try {
    return resolvePackage("bcryptjs");
  } catch (cause) {
    const message = 'etcdserver: passwords need the package "bcryptjs", which is not installed';
    throw new WireError({ code: Code.FAILED_PRECONDITION, message }, { cause });
  }
}
