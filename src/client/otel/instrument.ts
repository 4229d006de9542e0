/** Converts the client's diagnostics channel messages to OpenTelemetry spans and metrics. */
import {
  type Attributes,
  type Context,
  type Counter,
  context,
  type Histogram,
  isSpanContextValid,
  type Meter,
  metrics,
  propagation,
  type Span,
  SpanKind,
  SpanStatusCode,
  type Tracer,
  trace,
} from "@opentelemetry/api";
import { isError } from "../../base/error-values.js";
import { optionNames } from "../../base/option-names.js";
import { type CallAttempt, type CallEnd, type CallFacts, type CallStart, isEtcdError, observe } from "../index.js";

/** Options of `instrument`. */
export interface InstrumentOptions {
  /** The tracer for spans. Defaults to a tracer from the global provider. */
  readonly tracer?: Tracer | undefined;
  /** The meter for metrics. Defaults to a meter from the global provider. */
  readonly meter?: Meter | undefined;
}

const known = optionNames<InstrumentOptions>()("instrument()", ["tracer", "meter"]);

/** The name of the tracer and of the meter. */
const scope = "litecd";

/**
 * Instruments all clients in this process until the result is disposed. Each call creates a client span and propagates the trace context in
 * its metadata. Records the metrics `rpc.client.duration` (ms), `litecd.client.attempts`, `litecd.client.watch.resumes`,
 * `litecd.client.leases.lost` and `litecd.client.connections`.
 */
export function instrument(options: InstrumentOptions = {}): Disposable {
  known.check(options);
  const spans = new CallSpans(options.tracer ?? trace.getTracer(scope));
  const instruments = createInstruments(options.meter ?? metrics.getMeter(scope));
  const listening = [
    observe("litecd:call:start", (message) => spans.started(message)),
    observe("litecd:call:attempt", (message) => {
      spans.attempted(message);
      const { call, endpoint, error } = message;
      const result = error === undefined ? "answered" : "failed";
      instruments.attempts.add(1, { ...callAttributes(call), ...serverAttributes(endpoint), "litecd.result": result });
    }),
    observe("litecd:call:end", (message) => {
      spans.ended(message);
      const { call, endpoint, durationMs, error } = message;
      const attributes = { ...callAttributes(call), ...serverAttributes(endpoint), ...resultAttributes(error) };
      instruments.duration.record(durationMs, attributes);
    }),
    observe("litecd:watch:resume", () => instruments.resumes.add(1)),
    observe("litecd:lease:lost", ({ reason }) => instruments.leasesLost.add(1, { "litecd.reason": reason })),
    observe("litecd:connection", ({ type, endpoint }) =>
      instruments.connections.add(1, { ...serverAttributes(endpoint), "litecd.event": type }),
    ),
  ];
  return {
    [Symbol.dispose]: () => {
      for (const each of listening) each[Symbol.dispose]();
    },
  };
}

interface Instruments {
  readonly duration: Histogram;
  readonly attempts: Counter;
  readonly resumes: Counter;
  readonly leasesLost: Counter;
  readonly connections: Counter;
}

function createInstruments(meter: Meter): Instruments {
  const count = (name: string, unit: string, description: string): Counter =>
    meter.createCounter(`litecd.client.${name}`, { unit, description });
  return {
    duration: meter.createHistogram("rpc.client.duration", {
      description: "Duration of calls, including retries",
      unit: "ms",
    }),
    attempts: count("attempts", "{attempt}", "Call attempts, by endpoint and result"),
    resumes: count("watch.resumes", "{watch}", "Watches resumed after a disconnect"),
    leasesLost: count("leases.lost", "{lease}", "Leases lost, by reason"),
    connections: count("connections", "{event}", "Connections established, lost and failed"),
  };
}

/** Creates a client span for every call, with failed attempts as span events. */
class CallSpans {
  private readonly tracer: Tracer;
  private readonly spans = new WeakMap<CallFacts, Span>();

  constructor(tracer: Tracer) {
    this.tracer = tracer;
  }

  /** Starts the call's span as a child of the currently active span. */
  started({ call }: CallStart): void {
    const parent = context.active();
    const name = call.path.slice(1);
    const span = this.tracer.startSpan(name, { kind: SpanKind.CLIENT, attributes: callAttributes(call) }, parent);
    this.spans.set(call, span);
    propagate(trace.setSpan(parent, span), span, call.metadata);
  }

  attempted({ call, attempt, endpoint, error }: CallAttempt): void {
    if (error === undefined) return;
    const type = isEtcdError(error) ? error.code : isError(error) ? error.name : "unknown";
    const attributes = { "litecd.attempt": attempt, "error.type": type, ...serverAttributes(endpoint) };
    this.spans.get(call)?.addEvent("attempt failed", attributes);
  }

  ended({ call, attempts, endpoint, outcome, error }: CallEnd): void {
    const span = this.spans.get(call);
    if (span === undefined) return;
    span.setAttributes({
      ...serverAttributes(endpoint),
      ...resultAttributes(error),
      "litecd.attempts": attempts,
      "litecd.outcome": outcome,
    });
    if (error !== undefined) span.setStatus({ code: SpanStatusCode.ERROR, message: error.message });
    span.end();
  }
}

/**
 * Uses the global propagator to add the trace context to the call's metadata. If no propagator is registered, sets the W3C `traceparent`
 * header directly.
 */
function propagate(active: Context, span: Span, metadata: Record<string, string>): void {
  propagation.inject(active, metadata);
  const { traceId, spanId, traceFlags } = span.spanContext();
  if (propagation.fields().length > 0 || !isSpanContextValid(span.spanContext())) return;
  metadata["traceparent"] = `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`;
}

/** Returns the attributes common to a call's span and metrics, following OpenTelemetry's RPC semantic conventions. */
function callAttributes({ path }: CallFacts): Attributes {
  const [, service = "", method = ""] = path.split("/");
  return { "rpc.system": "grpc", "rpc.service": service, "rpc.method": method };
}

/** Returns the `server.address` and `server.port` attributes of an endpoint, which may be a URL, `host:port` or a socket path. */
function serverAttributes(endpoint: string | undefined): Attributes {
  if (endpoint === undefined) return {};
  const socket = /^unixs?:(?:\/\/)?(.*)$/.exec(endpoint)?.[1];
  if (socket !== undefined) return { "server.address": socket };
  const authority = endpoint.replace(/^[a-z][a-z0-9+.-]*:\/\//i, "").replace(/\/.*$/, "");
  const [, host = authority, port] = /^(.*):(\d+)$/.exec(authority) ?? [];
  const address = host.replace(/^\[(.*)\]$/, "$1");
  return { "server.address": address, ...(port === undefined ? {} : { "server.port": Number(port) }) };
}

/** Returns the call's gRPC status code and error type. */
function resultAttributes(error: Error | undefined): Attributes {
  if (error === undefined) return { "rpc.grpc.status_code": 0 };
  if (!isEtcdError(error)) return { "error.type": error.name };
  return { "rpc.grpc.status_code": error.grpcStatus, "error.type": error.code };
}
