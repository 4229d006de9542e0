/** Test harness for the peer transport: real sockets, and listeners that record what they receive. */
import { Metadata } from "@grpc/grpc-js";
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { systemClock, systemRandom } from "../../../src/runtime/clock.js";
import { createLogger, type Logger } from "../../../src/runtime/logger.js";
import { helloHeaders } from "../../../src/server/peer/handshake.js";
import { startPeers } from "../../../src/server/peer/transport.js";
import type { PeerNetwork, PeerOptions } from "../../../src/server/peer/types.js";
import type { MemberId, Message } from "../../../src/server/raft/types.js";
import type { ForwardedProposal, PeerListener, SnapshotHead, SnapshotSink } from "../../../src/server/replica/types.js";

export const clusterId = 0xc1n;

/** Returns the handshake headers as grpc-js metadata. */
export function helloMetadata(ids?: Parameters<typeof helloHeaders>[0]): Metadata {
  const metadata = new Metadata();
  for (const [key, value] of Object.entries(helloHeaders(ids))) metadata.set(key, value);
  return metadata;
}

/** Identity codec for the grpc-js clients and servers in these tests, which handle already encoded messages. */
export function sameBytes(bytes: Buffer): Buffer {
  return bytes;
}

/** A listener that records every callback and responds as the test configures. */
export class RecordingListener implements PeerListener {
  readonly received: Message[] = [];
  readonly unreachableIds: MemberId[] = [];
  readonly unsentProposals: ForwardedProposal[] = [];
  readonly refusals: MemberId[] = [];
  removedCount = 0;
  readonly remembers = new Set<MemberId>();
  readonly witnesses = new Set<MemberId>();
  readonly requests: { readonly from: MemberId | undefined; readonly request: Question }[] = [];
  sink: (head: SnapshotHead) => SnapshotSink = () => {
    throw new Error("unexpected snapshot");
  };
  reply: (request: Question) => Promise<Answer> = () => Promise.resolve({ kind: undefined });

  messages(messages: readonly Message[]): void {
    this.received.push(...messages);
  }

  unreachable(id: MemberId): void {
    this.unreachableIds.push(id);
  }

  unsent(proposals: readonly ForwardedProposal[]): void {
    this.unsentProposals.push(...proposals);
  }

  refused(id: MemberId): void {
    this.refusals.push(id);
  }

  removed(): void {
    this.removedCount += 1;
  }

  hasRun(id: MemberId): boolean {
    return this.remembers.has(id);
  }

  rememberedBy(id: MemberId): void {
    this.witnesses.add(id);
  }

  hasEarlierWrites(): void {}

  receiveSnapshot(head: SnapshotHead): SnapshotSink {
    return this.sink(head);
  }

  handleRequest(from: MemberId | undefined, request: Question): Promise<Answer> {
    this.requests.push({ from, request });
    return this.reply(request);
  }
}

export interface TestPeer extends AsyncDisposable {
  readonly transport: PeerNetwork;
  readonly listener: RecordingListener;
  readonly id: MemberId;
  readonly url: string;
  /** Announces the URL of a proxy. Otherwise a peer takes the real URL for a new address, and sends requests to check it. */
  readonly advertise: (url: string) => void;
  /** Log lines, as JSON. */
  readonly lines: string[];
}

/** Starts a transport on a free port with an election timeout of 200 ms. The caller must dispose it. */
export async function startTestPeer(id: MemberId, options: Partial<PeerOptions> = {}): Promise<TestPeer> {
  const listener = new RecordingListener();
  const lines: string[] = [];
  let advertised: string[] | undefined;
  const transport: PeerNetwork = await startPeers({
    clusterId,
    memberId: id,
    listenUrls: ["http://127.0.0.1:0"],
    ownUrls: () => advertised ?? transport.urls,
    clock: systemClock,
    random: systemRandom,
    logger: logTo(lines),
    electionMs: 200,
    isRemoved: () => false,
    listener,
    ...options,
  });
  const [url = ""] = transport.urls;
  const advertise = (other: string): void => void (advertised = [other]);
  return { transport, listener, id, url, lines, advertise, [Symbol.asyncDispose]: () => transport.close() };
}

/** Links every peer to all others. */
export function linkAll(peers: readonly TestPeer[]): void {
  for (const { id, transport } of peers) {
    transport.setMembers(
      peers.filter((other) => other.id !== id).map((other) => ({ id: other.id, peerUrls: [other.url] })),
    );
  }
}

export function heartbeat(from: MemberId, to: MemberId, readRound: number): Message {
  return { kind: "heartbeat", from, to, term: 1, commit: 0, readRound };
}

/** Builds a forwarded proposal of the given size. */
export function proposal(from: MemberId, to: MemberId, size: { readonly requestId: number; readonly bytes: number }) {
  const { requestId, bytes } = size;
  const data = new Uint8Array(bytes).fill(requestId % 251);
  return { kind: "proposeForward", from, to, term: 1, boot: 1, sequence: requestId, requestId, data } as const;
}

/** Builds an append with one entry of the given size. */
export function append(
  from: MemberId,
  to: MemberId,
  entry: { readonly index: number; readonly bytes: number },
): Message {
  const data = new Uint8Array(entry.bytes).fill(entry.index % 251);
  const entries = [{ index: entry.index, term: 1, kind: "command" as const, data }];
  return { kind: "append", from, to, term: 1, previousIndex: entry.index - 1, previousTerm: 1, commit: 0, entries };
}

function logTo(lines: string[]): Logger {
  return createLogger({
    level: "debug",
    format: "json",
    write: (line) => void lines.push(line),
    now: () => new Date(),
  });
}
