/** Simulated RPCs: calls a member's handlers without gRPC, with a delay in each direction, a deadline, and member crashes. */
import { status, WireError } from "../../../proto/status.js";
import type { Services } from "../../../src/server/api/types.js";
import { StorageFailure } from "../../../src/server/sqlite/storage-errors.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import type { SimProcess } from "../world/process.js";
import type { RandomStream } from "../world/random.js";
import type { SimEvent, World } from "../world/world.js";

/** The outcome of a call. `refused`: the call did not reach a member. `lost`: it may or may not have been executed. */
export type Reply<T> =
  | { readonly kind: "ok"; readonly value: T }
  | { readonly kind: "error"; readonly error: WireError }
  | { readonly kind: "refused" }
  | { readonly kind: "lost" };

/** The client port of a running member. */
export interface Port {
  readonly process: SimProcess;
  readonly services: Services;
  /** Callbacks that break the open connections when the process ends. */
  readonly connections: Set<() => void>;
}

export interface CallOptions {
  readonly world: World;
  readonly random: RandomStream;
  readonly timeoutMs: number;
}

const delayMs = (random: RandomStream): number => 0.2 + random.fraction() * 2;

/** Makes one call. Never rejects. An unexpected error in a live member fails the simulation. */
export function call<T>(
  port: () => Port | undefined,
  { world, random, timeoutMs }: CallOptions,
  work: (services: Services, context: CallContext) => Promise<T>,
): Promise<Reply<T>> {
  return new Promise((resolve) => {
    const state = new OpenCall(world, resolve);
    world.after(delayMs(random), () => {
      const open = port();
      if (open === undefined) return state.end({ kind: "refused" });
      state.begin(open, timeoutMs);
      const begin = (): void => {
        const context = createCallContext(state.controller.signal);
        attempt(work, open.services, context).then(
          (value) => world.after(delayMs(random), () => state.end({ kind: "ok", value })),
          (error: unknown) => {
            // Unlike a real process, a simulated process still runs pending promise callbacks after it dies, with its files closed.
            const isLost = !open.process.alive && !(error instanceof WireError);
            world.after(delayMs(random), () => (isLost ? state.end({ kind: "lost" }) : state.failed(error)));
          },
        );
      };
      // Each call has its own connection, so it may overtake earlier calls.
      open.process.run(begin, state);
    });
  });
}

async function attempt<T>(
  work: (services: Services, context: CallContext) => Promise<T>,
  services: Services,
  context: CallContext,
): Promise<T> {
  return work(services, context);
}

class OpenCall<T> {
  readonly controller = new AbortController();
  private readonly world: World;
  private readonly resolve: (reply: Reply<T>) => void;
  private port: Port | undefined;
  private deadline: SimEvent | undefined;
  private over = false;
  private readonly broken = (): void => this.end({ kind: "lost" });

  constructor(world: World, resolve: (reply: Reply<T>) => void) {
    this.world = world;
    this.resolve = resolve;
  }

  begin(port: Port, timeoutMs: number): void {
    this.port = port;
    port.connections.add(this.broken);
    this.deadline = this.world.after(timeoutMs, () => {
      port.process.run(() => this.controller.abort(new WireError(status.ContextDeadlineExceeded)));
      this.end({ kind: "lost" });
    });
  }

  failed(error: unknown): void {
    if (error instanceof WireError) this.end({ kind: "error", error });
    // A read found corruption, which stops the member.
    else if (error instanceof StorageFailure) this.end({ kind: "lost" });
    else this.world.fail(error as Error);
  }

  end(reply: Reply<T>): void {
    if (this.over) return;
    this.over = true;
    if (this.deadline !== undefined) this.deadline.run = undefined;
    this.port?.connections.delete(this.broken);
    this.resolve(reply);
  }
}

export function createCallContext(signal: AbortSignal): CallContext {
  return { metadata: new Map(), signal, remote: "simulated", certificateName: undefined };
}
