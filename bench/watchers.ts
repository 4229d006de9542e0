/** Opens many watchers and counts the events that they receive. Also used to measure server memory. */
import { type ClientHttp2Session, connect } from "node:http2";
import { type WatchCreateRequest, WatchRequest, WatchResponse } from "../proto/gen/etcd/rpc.js";
import { framed } from "./keyspace.js";

export interface WatchOptions {
  readonly connections: number;
  /** Streams per connection. */
  readonly streams: number;
  /** Watches per stream. */
  readonly watches: number;
  /** Returns the key range of watch number `n`. */
  readonly range: (n: number) => Partial<Pick<WatchCreateRequest, "key" | "rangeEnd">>;
}

const prefixBytes = 5;
/** Protobuf tag (field number and wire type) of `events` in a WatchResponse. */
const eventsTag = 0x5a;

export class Watchers {
  #events = 0;
  #watches = 0;
  readonly #sessions: readonly ClientHttp2Session[];

  private constructor(sessions: readonly ClientHttp2Session[]) {
    this.#sessions = sessions;
  }

  /** Resolves when the server has confirmed all watches. The caller closes them. */
  static async open(endpoint: string, { connections, streams, ...watching }: WatchOptions): Promise<Watchers> {
    const sessions = Array.from({ length: connections }, () => connect(`http://${endpoint}`));
    const group = new Watchers(sessions);
    try {
      await Promise.all(
        sessions.flatMap((session) => Array.from({ length: streams }, () => group.#watch(session, watching))),
      );
      return group;
    } catch (error) {
      group.close();
      throw error;
    }
  }

  /** Returns the number of events since the previous call. */
  take(): number {
    const events = this.#events;
    this.#events = 0;
    return events;
  }

  close(): void {
    for (const session of this.#sessions) session.destroy();
  }

  /** Resolves when all watches of a new stream are created. */
  #watch(session: ClientHttp2Session, { watches, range }: Pick<WatchOptions, "watches" | "range">): Promise<void> {
    const headers = { ":method": "POST", ":path": "/etcdserverpb.Watch/Watch", "content-type": "application/grpc" };
    const stream = session.request({ ...headers, te: "trailers" });
    for (let n = 0; n < watches; n++) stream.write(createRequestFrame(range(this.#watches++)));
    let created = 0;
    return new Promise((resolve, reject) => {
      session.on("error", reject);
      stream.on("error", reject);
      stream.on("end", () => reject(new Error(`the server ended a stream after ${created} of ${watches} watches`)));
      let rest: Buffer = Buffer.alloc(0);
      stream.on("data", (chunk: Buffer) => {
        rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
        for (let end = prefixBytes; rest.length >= prefixBytes; rest = rest.subarray(end)) {
          end = prefixBytes + rest.readUInt32BE(1);
          if (rest.length < end) return;
          const message = rest.subarray(prefixBytes, end);
          if (created === watches) this.#events += countEvents(message);
          else if (isCreated(message)) created += 1;
          else reject(new Error("a watch was not created"));
          if (created === watches) resolve();
        }
      });
    });
  }
}

function createRequestFrame(range: ReturnType<WatchOptions["range"]>): Buffer {
  const requestUnion = { $case: "createRequest" as const, value: range };
  return framed(WatchRequest.encode(WatchRequest.fromPartial({ requestUnion })).finish());
}

function isCreated(message: Buffer): boolean {
  const { created, canceled } = WatchResponse.decode(message);
  return created && !canceled;
}

/** Counts events without decoding them, to leave the CPU to the server. */
function countEvents(message: Buffer): number {
  let events = 0;
  for (let at = 0; at < message.length; ) {
    const tag = message[at++] ?? 0;
    let value = 0;
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      byte = message[at++] ?? 0;
      value += (byte & 0x7f) * 2 ** shift;
    }
    if (tag === eventsTag) events += 1;
    if ((tag & 7) === 2) at += value;
  }
  return events;
}
