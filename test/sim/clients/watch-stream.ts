/** A bidirectional watch stream between a client and a member, without gRPC. It breaks when the member's process ends. */
import type { WatchCreateRequest, WatchRequest, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { createCallContext, type Port } from "./call.js";

/** The stream's requests, as an async iterable for the handler. */
class Outbox implements AsyncIterable<WatchRequest> {
  private readonly waiting: WatchRequest[] = [];
  private wake: (() => void) | undefined;

  push(request: WatchRequest): void {
    this.waiting.push(request);
    this.wake?.();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchRequest> {
    for (;;) {
      const next = this.waiting.shift();
      if (next !== undefined) yield next;
      else {
        await new Promise<void>((resolve) => {
          this.wake = resolve;
        });
      }
    }
  }
}

/** The client's side of a watch stream. The caller must call `end`. */
export class ClientWatchStream {
  private readonly port: Port;
  private readonly requests = new Outbox();
  private readonly controller = new AbortController();
  private readonly responses: AsyncIterator<WatchResponse>;
  /** Settles when the member's process is gone. */
  private readonly broken: Promise<undefined>;
  private cut!: () => void;

  constructor(port: Port) {
    this.port = port;
    this.broken = new Promise((resolve) => {
      this.cut = () => resolve(undefined);
    });
    port.connections.add(this.cut);
    const context = createCallContext(this.controller.signal);
    this.responses = port.services.watch.watch(this.requests, context)[Symbol.asyncIterator]();
  }

  create(value: WatchCreateRequest): void {
    this.requests.push({ requestUnion: { $case: "createRequest", value } });
  }

  requestProgress(): void {
    this.requests.push({ requestUnion: { $case: "progressRequest", value: {} } });
  }

  /** Returns the next response, which is produced in the member's process. Undefined if the stream has ended or the member has died. */
  next(): Promise<WatchResponse | undefined> {
    const message = new Promise<WatchResponse | undefined>((resolve) => {
      this.port.process.run(() => {
        this.responses.next().then(
          ({ done, value }) => resolve(done === true ? undefined : value),
          () => resolve(undefined),
        );
      });
    });
    return Promise.race([message, this.broken]);
  }

  /** Ends the call as the transport would: aborts the signal and stops reading responses. */
  end(): void {
    this.port.connections.delete(this.cut);
    if (!this.port.process.alive) return;
    this.port.process.run(() => {
      this.controller.abort();
      this.responses.return?.().catch(() => undefined);
    });
  }
}
