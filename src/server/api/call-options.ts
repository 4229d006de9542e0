/** Proposal options for an API call. The abort signal is created lazily, so it is read from the call's context only when needed. */
import type { ProposeOptions, WaitOptions } from "../replica/types.js";
import type { Caller } from "../state/auth-types.js";

type Context = WaitOptions & Pick<ProposeOptions, "remote">;

export class CallOptions implements ProposeOptions {
  readonly caller: Caller;
  readonly cost: number | undefined;
  private readonly context: Context;

  constructor(context: Context, caller: Caller, cost?: number) {
    this.context = context;
    this.caller = caller;
    this.cost = cost;
  }

  get remote(): string | undefined {
    return this.context.remote;
  }

  get signal(): AbortSignal {
    return this.context.signal;
  }

  get isAborted(): boolean {
    return this.context.isAborted ?? this.context.signal.aborted;
  }
}
