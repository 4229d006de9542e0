/**
 * Refuses endpoints that are separate stores under one cluster id. Responses that the client gets anyway raise a suspicion; only then
 * are further requests sent, and only a proof (base/separate-stores.ts) refuses calls. Since the client cannot know which store is
 * the right one, it refuses all calls that do not name their endpoint.
 */
import type { ResponseHeader, StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { proveSeparate, refusalText } from "../../base/separate-stores.js";
import { EtcdError } from "../errors.js";
import type { Endpoint, Endpoints } from "../transport/endpoints.js";
import type { MethodFacts } from "../transport/transport.js";
import { type SamplerParts, StoreSampler } from "./store-sampler.js";

/** A proof is checked again after this time, so that the client recovers when the cluster is repaired. */
const proofMsMax = 1_000;

type Pair = readonly [Endpoint, Endpoint];

interface Proof {
  readonly pair: Pair;
  readonly reason: string;
  readonly atMs: number;
}

interface StoreCheckParts extends SamplerParts {
  readonly endpoints: Endpoints;
}

export class StoreCheck {
  /** The highest revision in a response. A linearizable call that is sent later cannot get a lower one from the same store. */
  revision = 0n;
  private revisionFrom: Endpoint | undefined;
  private readonly parts: StoreCheckParts;
  private readonly firstStatuses = new WeakMap<Endpoint, StatusResponse>();
  private readonly comparing = new Map<string, Promise<void>>();
  private readonly sampler: StoreSampler;
  private proof: Proof | undefined;
  private hasCountedMembers = false;

  constructor(parts: StoreCheckParts) {
    this.parts = parts;
    this.sampler = new StoreSampler(parts);
  }

  /** Resolves when the comparisons in flight have ended; undefined if there are none. Never rejects. */
  pending(): Promise<void> | undefined {
    const { proof, comparing } = this;
    if (proof !== undefined && this.nowMs() - proof.atMs > proofMsMax) this.compare(proof.pair);
    return comparing.size === 0 ? undefined : Promise.all(comparing.values()).then(() => undefined);
  }

  /** Whether calls need neither wait nor fail. */
  get isClear(): boolean {
    return this.proof === undefined && this.comparing.size === 0;
  }

  /** The error for a call while two of the client's endpoints are proven to be separate stores. */
  refusal(): EtcdError | undefined {
    const listed = this.parts.endpoints.all();
    if (this.proof?.pair.some((endpoint) => !listed.includes(endpoint)) === true) this.proof = undefined;
    if (this.proof === undefined) return undefined;
    const [one, other] = this.proof.pair;
    const message = refusalText([one.name, other.name], this.proof.reason);
    return new EtcdError(message, {
      code: "WrongCluster",
      grpcStatus: Code.OK,
      outcome: "not-applied",
      endpoint: one.name,
    });
  }

  /** Compares an endpoint's first Status with those of the others: equal member ids and different leaders are suspicious. */
  observeStatus(endpoint: Endpoint, status: StatusResponse): void {
    const listed = this.parts.endpoints.all();
    if (status.header === undefined || this.firstStatuses.has(endpoint) || !listed.includes(endpoint)) return;
    for (const other of listed) {
      const theirs = this.firstStatuses.get(other);
      if (theirs === undefined || other.failure !== undefined) continue;
      const leadersDiffer = status.leader !== 0n && theirs.leader !== 0n && status.leader !== theirs.leader;
      if (leadersDiffer || status.header.memberId === theirs.header?.memberId) this.compare([other, endpoint]);
    }
    this.firstStatuses.set(endpoint, status);
  }

  /** `floor` is {@link revision} at the time when the call was sent. */
  observeResponse(endpoint: Endpoint, header: ResponseHeader | undefined, facts: MethodFacts, floor: bigint): void {
    if (header === undefined) return;
    const { revision } = header;
    if (revision < floor) {
      if (revision === 0n || facts.leader === "irrelevant" || !facts.path.startsWith("/etcdserverpb.KV/")) return;
      // Either another store responded, or the cluster was restored from a backup.
      const { revisionFrom: from } = this;
      if (from !== undefined && from !== endpoint && from.failure === undefined) this.compare([from, endpoint]);
    } else if (revision <= this.revision) return;
    this.revision = revision;
    this.revisionFrom = endpoint;
  }

  /**
   * For a client in which {@link observeStatus} has had nothing to compare: it sends its first read without any Status, or it has a
   * token, which only one store accepts. The other endpoints are contacted only if there are more of them than members.
   */
  countMembersOnce(endpoint: Endpoint): void {
    const listed = this.parts.endpoints.all();
    if (this.hasCountedMembers || listed.length < 2 || !endpoint.connection("calls").isReady()) return;
    this.hasCountedMembers = true;
    this.track(endpoint.name, async () => {
      const list = await this.sampler.callsOf(endpoint, this.sampler.begin()).memberList(false);
      // If the connection broke, the read is repeated elsewhere, and so is the count.
      if (list === undefined && !endpoint.connection("calls").isReady()) this.hasCountedMembers = false;
      const members = list?.members.filter(({ ID }) => ID !== 0n).length ?? 0;
      if (members === 0 || members >= listed.length) return;
      await Promise.all(listed.filter((other) => other !== endpoint).map((other) => this.judge([endpoint, other])));
    });
  }

  /** Resolves when no request is in flight. */
  async close(): Promise<void> {
    await Promise.all(this.comparing.values());
  }

  private compare(pair: Pair): void {
    this.track(`${pair[0].name} ${pair[1].name}`, () => this.judge(pair));
  }

  private track(name: string, work: () => Promise<void>): void {
    if (this.comparing.has(name) || this.parts.closing.aborted) return;
    const done = work().finally(() => this.comparing.delete(name));
    this.comparing.set(name, done);
  }

  private async judge(pair: Pair): Promise<void> {
    const comparison = this.sampler.begin();
    const advanceLog = (): Promise<void> => this.sampler.advanceLog(pair, comparison);
    const first = { ...this.sampler.callsOf(pair[0], comparison), advanceLog };
    const calls = [first, this.sampler.callsOf(pair[1], comparison)] as const;
    const [one, other] = (await Promise.all(calls.map((each) => each.status()))).map((status) => status?.header);
    const isOneId = one !== undefined && one.clusterId === other?.clusterId;
    const reason = isOneId ? await proveSeparate(calls, one.memberId !== other.memberId) : undefined;
    if (reason === undefined) {
      if (this.proof?.pair.every((endpoint) => pair.includes(endpoint)) === true) this.proof = undefined;
      return;
    }
    const isNew = this.proof === undefined;
    this.proof = { pair, reason, atMs: this.nowMs() };
    const message = this.refusal()?.message;
    if (isNew && message !== undefined) this.parts.settings.log({ level: "warn", message, endpoint: pair[0].name });
  }

  private nowMs(): number {
    return this.parts.settings.clock.now();
  }
}
