/** Proposal options for an API call. The abort signal is created lazily, so it is read from the call's context only when needed. */
import { type CallContext, clientId } from "../../serving/grpc/handler-types.js";
import type { ProposeOptions } from "../replica/types.js";
import type { Caller } from "../state/auth/auth-types.js";

export class CallOptions implements ProposeOptions {
  readonly caller: Caller;
  readonly cost: number | undefined;
  private readonly context: CallContext;

  constructor(context: CallContext, caller: Caller, cost?: number) {
    this.context = context;
    this.caller = caller;
    this.cost = cost;
  }

  get client(): string {
    return clientId(this.context);
  }

  get signal(): AbortSignal {
    return this.context.signal;
  }

  get isAborted(): boolean {
    return this.context.isAborted ?? this.context.signal.aborted;
  }
}
