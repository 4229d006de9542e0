/**
 * Detects endpoints that are separate stores with the same cluster ID. When ordinary responses look inconsistent, the client sends extra
 * requests to compare two endpoints (see base/revisions/separate-stores.ts). If the comparison proves that the stores are separate, the client cannot
 * tell which store is the intended one. It then rejects every call that does not target a specific endpoint.
 */
import type { ResponseHeader, StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import {
  emptyEntry,
  matchStore,
  proveSeparate,
  type StoreMatch,
  separateStoresMessage,
} from "../../base/revisions/separate-stores.js";
import { EtcdError } from "../errors.js";
import type { Endpoint, Endpoints } from "../transport/endpoint-balancer.js";
import { type MethodFacts, TransportError } from "../transport/transport.js";
import { leaseMethods } from "./rpc-table.js";
import { type SamplerParts, StoreSampler } from "./separate-stores-probes.js";

/**
 * How long a proof that two endpoints are separate stores stays valid. The endpoints are then compared again, so that the client recovers
 * once the cluster is repaired.
 */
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
  /** The highest revision seen in a response. A single store cannot return a lower revision to a later linearizable call. */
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

  /** Returns a promise for the comparisons in flight, or undefined if there are none. The promise never rejects. */
  pending(): Promise<void> | undefined {
    const { proof, comparing } = this;
    if (proof !== undefined && this.nowMs() - proof.atMs > proofMsMax) this.compare(proof.pair);
    return comparing.size === 0 ? undefined : Promise.all(comparing.values()).then(() => undefined);
  }

  /** Whether calls can proceed: no comparison is running, and no endpoints are known to be separate stores. */
  get isClear(): boolean {
    return this.proof === undefined && this.comparing.size === 0;
  }

  /** Returns the error for rejecting calls if two endpoints are known to be separate stores, or undefined otherwise. */
  refusal(): EtcdError | undefined {
    const listed = this.parts.endpoints.all();
    if (this.proof?.pair.some((endpoint) => !listed.includes(endpoint)) === true) this.proof = undefined;
    if (this.proof === undefined) return undefined;
    const [one, other] = this.proof.pair;
    const message = separateStoresMessage([one.name, other.name], this.proof.reason);
    return new EtcdError(message, {
      code: "WrongCluster",
      grpcStatus: Code.OK,
      outcome: "not-applied",
      endpoint: one.name,
    });
  }

  /**
   * Checks an endpoint's first Status response against those of the other endpoints. Starts a comparison if two endpoints report the same
   * member ID or different leaders.
   */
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

  /**
   * Starts a comparison if a response's revision has gone backwards. `floor` is the value that {@link revision} had when the call was sent.
   */
  observeResponse(
    endpoint: Endpoint,
    header: ResponseHeader | undefined,
    methodInfo: MethodFacts,
    floor: bigint,
  ): void {
    if (header === undefined) return;
    const { revision } = header;
    if (revision < floor) {
      if (revision === 0n || methodInfo.leader === "irrelevant" || !methodInfo.path.startsWith("/etcdserverpb.KV/"))
        return;
      // Either another store responded, or the cluster was restored from a backup.
      const { revisionFrom: from } = this;
      if (from !== undefined && from !== endpoint && from.failure === undefined) this.compare([from, endpoint]);
    } else if (revision <= this.revision) return;
    this.revision = revision;
    this.revisionFrom = endpoint;
  }

  /**
   * Requests the member list once, and compares the endpoints if there are more endpoints than members. This check is needed because
   * {@link observeStatus} does not always get Status responses to compare. The first read is sent without a Status request, and the
   * client's token may be valid on only one of the stores.
   */
  countMembersOnce(endpoint: Endpoint): void {
    const listed = this.parts.endpoints.all();
    if (this.hasCountedMembers || listed.length < 2 || !endpoint.connection("calls").isReady()) return;
    this.hasCountedMembers = true;
    this.track(endpoint.name, async () => {
      const list = await this.sampler.callsFor(endpoint, this.sampler.begin()).memberList(false);
      // If the connection broke, the caller's read is retried on another endpoint. Allow that retry to request the member list again.
      if (list === undefined && !endpoint.connection("calls").isReady()) this.hasCountedMembers = false;
      const members = list?.members.filter(({ ID }) => ID !== 0n).length ?? 0;
      if (members === 0 || members >= listed.length) return;
      await Promise.all(
        listed.filter((other) => other !== endpoint).map((other) => this.runComparison([endpoint, other])),
      );
    });
  }

  /** Finds out whether an address from the member list leads to the same store as one of the client's endpoints. */
  async match(own: Endpoint, advertised: Endpoint): Promise<StoreMatch> {
    const { sampler } = this;
    const advanceLog = () => sampler.request(own, leaseMethods.leaseRevoke, emptyEntry);
    const match = await matchStore({ ...sampler.callsFor(own), advanceLog }, sampler.callsFor(advertised));
    if (match !== "unknown") return match;
    // Some versions of etcd serve Status only to root. Any user may grant a lease, and no other store has its random ID.
    const ID = (crypto.getRandomValues(new BigUint64Array(1))[0] as bigint) >> 2n;
    await sampler.request(own, leaseMethods.leaseGrant, { ID, TTL: 5n });
    const lease = await sampler.request(advertised, leaseMethods.leaseTimeToLive, { ID, keys: false });
    await sampler.request(own, leaseMethods.leaseRevoke, { ID });
    return lease instanceof TransportError || !lease?.grantedTTL ? "unknown" : "same";
  }

  /** Resolves when no request is in flight. */
  async close(): Promise<void> {
    await Promise.all(this.comparing.values());
  }

  private compare(pair: Pair): void {
    this.track(`${pair[0].name} ${pair[1].name}`, () => this.runComparison(pair));
  }

  private track(name: string, work: () => Promise<void>): void {
    if (this.comparing.has(name) || this.parts.closing.aborted) return;
    const done = work().finally(() => this.comparing.delete(name));
    this.comparing.set(name, done);
  }

  private async runComparison(pair: Pair): Promise<void> {
    const comparison = this.sampler.begin();
    const advanceLog = (): Promise<void> => this.sampler.advanceLog(pair, comparison);
    const first = { ...this.sampler.callsFor(pair[0], comparison), advanceLog };
    const calls = [first, this.sampler.callsFor(pair[1], comparison)] as const;
    const [one, other] = (await Promise.all(calls.map((each) => each.status()))).map((status) => status?.header);
    const isSameClusterId = one !== undefined && one.clusterId === other?.clusterId;
    const reason = isSameClusterId ? await proveSeparate(calls, one.memberId !== other.memberId) : undefined;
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
