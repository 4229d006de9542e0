/** A transport that simulates a cluster. Tests configure each member's behaviour, and the members record the calls that they receive. */

import {
  LeaseTimeToLiveResponse,
  MemberListResponse,
  PutResponse,
  RangeResponse,
  type ResponseHeader,
  StatusResponse,
} from "../../proto/gen/etcd/rpc.js";
import { Code } from "../../proto/status.js";
import type { Connection, ConnectionSettings, Duplex, Method, Transport } from "../../src/client/index.js";
import { TransportError } from "../../src/client/transport/transport.js";
import { isFenceLookup } from "../support/clients/fence-lookup.js";

export interface FakeMember {
  memberId: bigint;
  clusterId: bigint;
  learner: boolean;
  /** Whether the member accepts connections. */
  up: boolean;
  /** If set, every request times out, although the connection stays open. The function advances the test's clock. */
  freeze?: (() => void) | undefined;
  /** Response delay. */
  delayMs: number;
  /** Whether response headers include the leader's ID. */
  hints: boolean;
  revision: bigint;
  /** Names of the methods called on this member, except Status. */
  readonly calls: string[];
  statusCount: number;
  /** Errors with which the next calls fail, in order. */
  readonly failures: TransportError[];
}

/** Fake members by endpoint. They share the leader, the term and the member list, as in a real cluster. */
export class FakeCluster implements Transport {
  readonly members = new Map<string, FakeMember>();
  leader = 1n;
  term = 2n;
  /** The members that MemberList returns. */
  memberList: MemberListResponse["members"] = [];
  readonly closed: string[] = [];
  private readonly leases = new Set<bigint | undefined>();
  private readonly connections: { readonly endpoint: string; readonly settings: ConnectionSettings }[] = [];

  constructor(names: readonly string[]) {
    names.forEach((name, index) => this.add(name, { memberId: BigInt(index + 1) }));
  }

  add(name: string, overrides: Partial<FakeMember> = {}): FakeMember {
    const member: FakeMember = {
      memberId: BigInt(this.members.size + 1),
      clusterId: 7n,
      learner: false,
      up: true,
      delayMs: 0,
      hints: false,
      revision: 10n,
      calls: [],
      statusCount: 0,
      failures: [],
      ...overrides,
    };
    this.members.set(name, member);
    return member;
  }

  member(name: string): FakeMember {
    const member = this.members.get(name);
    if (member === undefined) throw new Error(`unknown member ${name}`);
    return member;
  }

  /** Reports a disconnect followed by a reconnect on every connection to the endpoint. */
  reconnect(endpoint: string): void {
    for (const { settings } of this.connections.filter((connection) => connection.endpoint === endpoint)) {
      for (const type of ["disconnected", "connected"] as const) settings.onConnection?.({ type, endpoint });
    }
  }

  connect(endpoint: string, settings: ConnectionSettings): Connection {
    this.connections.push({ endpoint, settings });
    let ready = false;
    return {
      isReady: () => ready && this.member(endpoint).up,
      ready: async () => {
        if (!this.members.get(endpoint)?.up) {
          const cause = new TransportError("refused", { grpcStatus: Code.UNAVAILABLE, sent: false });
          settings.onConnection?.({ type: "failed", endpoint, cause });
          throw cause;
        }
        if (!ready) settings.onConnection?.({ type: "connected", endpoint });
        ready = true;
      },
      unary: (method, request) => this.respond(endpoint, method, request),
      serverStream: () => noStream(),
      duplex: <Req, Res>(): Duplex<Req, Res> => noStream(),
      close: () => {
        this.closed.push(endpoint);
        if (ready) settings.onConnection?.({ type: "disconnected", endpoint });
        ready = false;
      },
    };
  }

  private async respond<Req, Res>(endpoint: string, method: Method<Req, Res>, request: Req): Promise<Res> {
    if (isFenceLookup(request)) return method.decode(Buffer.alloc(0));
    const member = this.member(endpoint);
    const name = method.path.slice(method.path.lastIndexOf("/") + 1);
    if (name === "Status") member.statusCount++;
    else member.calls.push(name);
    if (member.delayMs > 0) await new Promise((resolve) => setTimeout(resolve, member.delayMs));
    if (!member.up) throw new TransportError("connection reset", { grpcStatus: Code.UNAVAILABLE, sent: true });
    member.freeze?.();
    if (member.freeze)
      throw new TransportError("Deadline exceeded", { grpcStatus: Code.DEADLINE_EXCEEDED, sent: true });
    const failure = name === "Status" ? undefined : member.failures.shift();
    if (failure !== undefined) throw failure;
    const { ID } = request as { ID?: bigint };
    if (name === "LeaseGrant") this.leases.add(ID);
    return method.decode(this.encoded(name, member, this.leases.has(ID) ? 5n : 0n));
  }

  private encoded(name: string, member: FakeMember, grantedTTL: bigint): Uint8Array {
    const header = this.header(member);
    switch (name) {
      case "Status": {
        const { learner: isLearner } = member;
        const status = { header, version: "3.7.0", leader: this.leader, raftTerm: this.term, isLearner };
        return StatusResponse.encode(StatusResponse.fromPartial(status)).finish();
      }
      case "MemberList":
        return MemberListResponse.encode({ header, members: this.memberList }).finish();
      case "LeaseTimeToLive":
        return LeaseTimeToLiveResponse.encode(LeaseTimeToLiveResponse.fromPartial({ header, grantedTTL })).finish();
      case "Range":
        return RangeResponse.encode(RangeResponse.fromPartial({ header })).finish();
    }
    return PutResponse.encode({ header, prevKv: undefined }).finish();
  }

  private header({ clusterId, memberId, hints, revision }: FakeMember): ResponseHeader {
    const leaderId = hints ? this.leader : undefined;
    return { clusterId, memberId, revision, raftTerm: this.term, leaderId };
  }
}

function noStream(): never {
  throw new Error("FakeCluster does not support streams");
}
