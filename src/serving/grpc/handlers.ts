/** Runs a method's handler for a unary, server-streaming or bidirectional call. */
import { Code, WireError } from "../../../proto/status.js";
import { type Codec, decodeMessage, decodeProblem, okStatus } from "../../grpc/frames.js";
import { Encoded } from "./handler-types.js";
import { RequestQueue } from "./request-queue.js";
import type { Call, Receiver } from "./server-call.js";
import type { DuplexMethod, Method, ServerStreamMethod, UnaryMethod } from "./types.js";

/** Throws a WireError if the call may not proceed (no leader, invalid metadata). `request` is undefined for streaming calls. */
export type Admit = (call: Call, request: unknown) => void;

/**
 * Starts serving a call. As in etcd, a streaming call is checked with `admit` immediately, and a unary call only after its request is read.
 */
export function serve(method: Method, call: Call, admit: Admit): void {
  switch (method.kind) {
    case "unary":
      return call.receive(new UnaryReceiver(method, call, admit));
    case "serverStream":
      call.receive(new ServerStreamReceiver(method, call));
      return admitStream(call, admit);
    case "duplex": {
      const receiver = new DuplexReceiver(method, call);
      call.receive(receiver);
      admitStream(call, admit);
      if (!call.finished) void sendResponses(method.response, call, () => method.handler(receiver.requests, call));
    }
  }
}

function admitStream(call: Call, admit: Admit): void {
  if (call.finished) return; // the call's deadline has already passed
  try {
    admit(call, undefined);
  } catch (error) {
    call.fail(error);
  }
}

class UnaryReceiver implements Receiver {
  private readonly method: UnaryMethod;
  private readonly call: Call;
  private readonly admit: Admit;
  private received = false;

  constructor(method: UnaryMethod, call: Call, admit: Admit) {
    this.method = method;
    this.call = call;
    this.admit = admit;
  }

  message(bytes: Uint8Array): void {
    if (this.received) return; // ignore extra requests
    this.received = true;
    const request = decodeRequest(this.method.request, bytes);
    this.admit(this.call, request);
    void runUnary(this.method, this.call, { request, bytes: bytes.length });
  }

  end(where: "between messages" | "within a message"): void {
    if (this.received) return;
    const message = where === "within a message" ? "unexpected EOF" : "EOF";
    this.call.fail(new WireError({ code: Code.UNKNOWN, message }));
  }

  abort(): void {
    // The handler observes the call's abort signal; there is nothing else to stop.
  }
}

interface Received {
  readonly request: unknown;
  readonly bytes: number;
}

async function runUnary(method: UnaryMethod, call: Call, { request, bytes }: Received): Promise<void> {
  const done = call.trackHandler();
  try {
    if (call.mustWait) await call.waitForCapacity(bytes);
    if (call.finished) return;
    const response = await method.handler(request, call);
    if (response instanceof Encoded) call.finishWithEncoded(response.chunks);
    else call.finishWith(method.response, response);
  } catch (error) {
    call.fail(error);
  } finally {
    done();
  }
}

class ServerStreamReceiver implements Receiver {
  private readonly method: ServerStreamMethod;
  private readonly call: Call;
  private received = false;

  constructor(method: ServerStreamMethod, call: Call) {
    this.method = method;
    this.call = call;
  }

  message(bytes: Uint8Array): void {
    if (this.received) return;
    this.received = true;
    const request = decodeRequest(this.method.request, bytes, "grpc: failed to unmarshal the received message");
    void sendResponses(this.method.response, this.call, () => this.method.handler(request, this.call));
  }

  end(where: "between messages" | "within a message"): void {
    if (this.received) return;
    const noRequest = "cardinality violation: received no request message from non-client-streaming RPC";
    const message = where === "within a message" ? "unexpected EOF" : noRequest;
    this.call.fail(new WireError({ code: Code.INTERNAL, message }));
  }

  abort(): void {
    // The handler observes the call's abort signal; there is nothing else to stop.
  }
}

class DuplexReceiver implements Receiver {
  readonly requests: RequestQueue<unknown>;
  private readonly method: DuplexMethod;
  private readonly call: Call;

  constructor(method: DuplexMethod, call: Call) {
    this.method = method;
    this.call = call;
    this.requests = new RequestQueue(call);
  }

  message(bytes: Uint8Array): void {
    this.requests.push(decodeRequest(this.method.request, bytes, "grpc: failed to unmarshal the received message"));
  }

  end(where: "between messages" | "within a message"): void {
    if (where === "within a message") return this.call.abort({ code: Code.INTERNAL, message: "unexpected EOF" });
    this.requests.end();
  }

  abort(reason: WireError): void {
    this.requests.fail(reason);
  }
}

/** Sends the responses that the handler yields, with backpressure. Closes the handler's iterator if the call ends early. */
async function sendResponses(codec: Codec<unknown>, call: Call, start: () => AsyncIterable<unknown>): Promise<void> {
  const done = call.trackHandler();
  try {
    for await (const response of start()) {
      const writable = response instanceof Encoded ? call.sendEncoded(response.chunks) : call.send(codec, response);
      if (!writable) await call.drained();
      if (call.finished) return;
    }
    call.finish(okStatus);
  } catch (error) {
    call.fail(error);
  } finally {
    done();
  }
}

/** Throws gRPC's error if the request is malformed. Streaming calls have their own `failure` text. */
export function decodeRequest<Message>(
  codec: Codec<Message>,
  bytes: Uint8Array,
  failure = "grpc: error unmarshalling request",
): Message {
  try {
    return decodeMessage(codec, bytes);
  } catch (cause) {
    throw new WireError({ code: Code.INTERNAL, message: `${failure}: ${decodeProblem(cause)}` }, { cause });
  }
}
