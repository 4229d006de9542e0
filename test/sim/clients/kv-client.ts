/** A key-value client that sends one request at a time and checks every response against the committed log. */
import { status } from "../../../proto/status.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { describeDelete, describePut, describeRange, describeTxn } from "../../checkers/sequential-model.js";
import { type HistoryChecks, writeName } from "../checks/history-checks.js";
import type { RandomStream } from "../world/random.js";
import { Violation, type World } from "../world/world.js";
import { type CallOptions, call, type Port, type Reply } from "./call.js";
import { drawDelete, drawPut, drawRange, drawReadTxn, drawTxn, type RequestContext } from "./requests.js";

/** State shared by all clients of a run. */
export interface ClientContext {
  readonly world: World;
  readonly history: HistoryChecks;
  readonly keyCount: number;
  readonly thinkMs: number;
  readonly hasLargeValues: boolean;
  /** Leases granted to any client, oldest first. */
  readonly leases: bigint[];
  /** Client ports of all members, those that are down included. */
  ports(): readonly (() => Port | undefined)[];
  /** Whether the clients should stop. */
  stopping(): boolean;
  readonly counts: ClientCounts;
}

/** Totals over all clients of a run. */
export interface ClientCounts {
  calls: number;
  acknowledged: number;
  failed: number;
  lost: number;
  events: number;
}

interface ResponseSummary {
  readonly revision: number;
  readonly text: string;
}

/** Errors that guarantee that the request is not in the log and never will be. */
const notAppliedErrors: readonly string[] = [
  status.TooManyRequests.message,
  status.RequestTooLarge.message,
  status.NoSpace.message,
  status.NoLeader.message,
  status.RaftProposalDropped.message,
];

export class KvClient {
  private readonly shared: ClientContext;
  private readonly random: RandomStream;
  private readonly name: string;
  private count = 0;
  private port: () => Port | undefined;
  /** Writes that a member rejected with one of the `notAppliedErrors` errors. */
  readonly denied: string[] = [];

  constructor(shared: ClientContext, name: string) {
    this.shared = shared;
    this.name = name;
    this.random = shared.world.random(`client ${name}`);
    this.port = this.random.pick(shared.ports());
  }

  async run(): Promise<void> {
    const { world, thinkMs } = this.shared;
    while (!this.shared.stopping()) {
      await world.sleep(this.random.around(thinkMs));
      if (this.random.chance(0.1)) this.port = this.random.pick(this.shared.ports());
      const done = await this.sendOne();
      if (!done) {
        // Try another member.
        this.port = this.random.pick(this.shared.ports());
        await world.sleep(this.random.around(100));
      }
    }
  }

  private get options(): CallOptions {
    return { world: this.shared.world, random: this.random, timeoutMs: this.random.chance(0.2) ? 300 : 10_000 };
  }

  /** Sends one random request. Returns whether the member responded. */
  private sendOne(): Promise<boolean> {
    this.count += 1;
    this.shared.counts.calls += 1;
    const { keyCount, history, leases, hasLargeValues } = this.shared;
    const tag = `${this.name}-${this.count}`;
    const requestContext: RequestContext = {
      random: this.random,
      keyCount,
      tag,
      revision: history.observedRevision,
      leases: leases.slice(-4),
      hasLargeValues,
    };
    const draw = this.random.below(100);
    if (draw < 35) return this.put(requestContext);
    if (draw < 45) return this.delete(requestContext);
    if (draw < 60) return this.txn(requestContext);
    if (draw < 64) return this.readTxn(requestContext);
    return this.range(requestContext);
  }

  private put(requestContext: RequestContext): Promise<boolean> {
    const value = drawPut(requestContext);
    return this.write({ $case: "put", value }, (options) =>
      call(this.port, options, async (services, context) => {
        const response = await services.kv.put(value, context);
        return { revision: Number(response.header?.revision), text: describePut(response) };
      }),
    );
  }

  private delete(requestContext: RequestContext): Promise<boolean> {
    const value = drawDelete(requestContext);
    return this.write({ $case: "deleteRange", value }, (options) =>
      call(this.port, options, async (services, context) => {
        const response = await services.kv.deleteRange(value, context);
        return { revision: Number(response.header?.revision), text: describeDelete(response) };
      }),
    );
  }

  private txn(requestContext: RequestContext): Promise<boolean> {
    const value = drawTxn(requestContext);
    return this.write({ $case: "txn", value }, (options) =>
      call(this.port, options, async (services, context) => {
        const response = await services.kv.txn(value, context);
        return { revision: Number(response.header?.revision), text: describeTxn(response) };
      }),
    );
  }

  private async write(
    body: CommandBody,
    send: (options: CallOptions) => Promise<Reply<ResponseSummary>>,
  ): Promise<boolean> {
    const { history, counts } = this.shared;
    const name = writeName(body) ?? "";
    const floor = history.observedIndex;
    const reply = await send(this.options);
    this.note(reply);
    const done = history.find(name);
    if (reply.kind === "ok") {
      counts.acknowledged += 1;
      if (done === undefined) throw new Violation("durability", `write ${name} was acknowledged but is not in the log`);
      if (done.index <= floor)
        throw new Violation(
          "real time",
          `write ${name} is at index ${done.index}, before index ${floor}, which was acknowledged earlier`,
        );
      const expected = `${done.failure ?? ""}${done.responseText} at ${done.revision}`;
      const got = `${reply.value.text} at ${reply.value.revision}`;
      if (got !== expected)
        throw new Violation("write answer", `write ${name} returned ${got}, but the model returned ${expected}`);
      this.recordObserved(done.revision, done.index);
    } else if (reply.kind === "error") this.failed(name, reply.error.message);
    return reply.kind === "ok" || reply.kind === "error";
  }

  private failed(name: string, message: string): void {
    const done = this.shared.history.find(name);
    if (notAppliedErrors.includes(message)) this.denied.push(name);
    const isResult = message === status.LeaseNotFound.message || message === status.KeyNotFound.message;
    if (isResult && done?.failure !== message) {
      throw new Violation(
        "write answer",
        `write ${name} failed with ${message}, but the model has ${done?.failure ?? "a different result"}`,
      );
    }
  }

  private async range(requestContext: RequestContext): Promise<boolean> {
    const request = drawRange(requestContext);
    const { history } = this.shared;
    const floor = history.observedRevision;
    const reply = await call(this.port, this.options, async (services, context) => {
      const response = await services.kv.range(request, context);
      return { revision: Number(response.header?.revision), text: describeRange(response) };
    });
    this.note(reply);
    if (reply.kind === "ok") {
      const { revision, text } = reply.value;
      if (!request.serializable) this.assertFresh(revision, floor);
      const expected = history.range(request, revision);
      if (text !== expected)
        throw new Violation("read", `${this.name} read at revision ${revision}: ${text}, the model: ${expected}`);
    } else if (reply.kind === "error" && reply.error.message === status.Compacted.message) {
      if (Number(request.revision) >= history.model.compactRevision)
        throw new Violation("read", `revision ${request.revision} is not compacted`);
    }
    return reply.kind === "ok" || reply.kind === "error";
  }

  private async readTxn(requestContext: RequestContext): Promise<boolean> {
    const request = drawReadTxn(requestContext);
    const floor = this.shared.history.observedRevision;
    const reply = await call(this.port, this.options, (services, context) => services.kv.txn(request, context));
    this.note(reply);
    if (reply.kind === "ok") this.assertFresh(Number(reply.value.header?.revision), floor);
    return reply.kind === "ok" || reply.kind === "error";
  }

  private assertFresh(revision: number, floor: number): void {
    if (revision < floor)
      throw new Violation("stale read", `${this.name} read at revision ${revision} after a client saw ${floor}`);
    if (revision > this.shared.history.model.revision)
      throw new Violation("read", `${this.name} read at revision ${revision}, which does not exist`);
    this.recordObserved(revision, 0);
  }

  private recordObserved(revision: number, index: number): void {
    const { history } = this.shared;
    history.observedRevision = Math.max(history.observedRevision, revision);
    history.observedIndex = Math.max(history.observedIndex, index);
  }

  private note(reply: Reply<unknown>): void {
    const { world, counts } = this.shared;
    if (reply.kind === "error") counts.failed += 1;
    if (reply.kind === "lost") counts.lost += 1;
    world.note(`${this.name} ${reply.kind}`, this.count);
    if (reply.kind === "error") world.note(reply.error.message);
  }
}
