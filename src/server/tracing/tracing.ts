/**
 * Distributed tracing for `--enable-distributed-tracing`. Each unary call gets a span, with child spans for Raft, apply and reads. This
 * module is loaded only when the flag is set.
 *
 * Spans are exported with the gRPC client that litecd already depends on. The OpenTelemetry packages are not used, because they would add
 * 27 MB to every SDK installation.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { Client, credentials } from "@grpc/grpc-js";
import {
  ExportTraceServiceRequest,
  ExportTraceServiceResponse,
  type KeyValue,
  type Span,
  SpanKind,
  StatusCode,
  TraceServiceDefinition,
} from "../../../proto/gen/otlp/trace.js";
import { methodsOf } from "../../../proto/methods.js";
import { errorMessage } from "../../base/error-values.js";
import { litecdVersion } from "../../base/versions.js";
import type { Clock, Random } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { ObservedRead } from "../api/dependencies.js";
import type { Services } from "../api/types.js";
import type { TracingConfig } from "../config/config.js";
import { wrapUnaryHandlers } from "../metrics/call-latency.js";
import type { Replica } from "../replica/types.js";
import type { AppliedBatch } from "../workers/runner-interfaces.js";

export interface TracingOptions {
  readonly config: TracingConfig;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

export class Tracing {
  private readonly options: TracingOptions;
  /** The Unix time in ms at which the monotonic clock was zero. */
  private readonly epochMs: number;
  private readonly exporter: Exporter;
  /** The span of the current call. */
  private readonly current = new AsyncLocalStorage<OpenSpan>();
  /**
   * Start and end time of the last applied batch. A call that proposed an entry resumes before the next batch is applied. When the call
   * reads this field, the times therefore belong to the batch that contained its entry.
   */
  private applied = { startedMs: 0, endedMs: 0 };

  constructor(options: TracingOptions) {
    this.exporter = new Exporter(options);
    this.options = options;
    this.epochMs = options.clock.wallMs() - options.clock.monotonicMs();
  }

  /** Returns the services with tracing added. */
  services(services: Services): Services {
    return wrapUnaryHandlers(services, (path, handler) => (request, context) => {
      const parent = parseTraceparent(context.metadata.get("traceparent")?.[0]);
      if (parent === "no" || (parent === undefined && !this.shouldSample())) return handler(request, context);
      const [, service = "", method = ""] = path.split("/");
      const span = this.start({
        name: path.slice(1),
        kind: SpanKind.SPAN_KIND_SERVER,
        parent,
        startedMs: this.nowMs(),
        attributes: { "rpc.system": "grpc", "rpc.service": service, "rpc.method": method },
      });
      const result = this.current.run(span, () => handler(request, context));
      result.then(
        () => this.end(span, this.nowMs()),
        (error: unknown) => this.end(span, this.nowMs(), errorMessage(error)),
      );
      return result;
    });
  }

  /** Returns a replica that records proposals and ReadIndex waits in the current call's trace. */
  replica<Traced extends Replica>(replica: Traced): Traced {
    const propose: Replica["propose"] = async (body, options) => {
      const startedMs = this.nowMs();
      const outcome = await replica.propose(body, options);
      const { applied } = this;
      this.record("raft", startedMs, applied.startedMs);
      this.record("apply", applied.startedMs, applied.endedMs);
      return outcome as never;
    };
    const linearizableRead: Replica["linearizableRead"] = async (options) => {
      const startedMs = this.nowMs();
      await replica.linearizableRead(options);
      this.record("read index", startedMs, this.nowMs());
    };
    return Object.create(replica, {
      propose: { value: propose },
      linearizableRead: { value: linearizableRead },
    }) as Traced;
  }

  batchApplied({ durationMs }: AppliedBatch): void {
    const endedMs = this.nowMs();
    this.applied = { startedMs: endedMs - durationMs, endedMs };
  }

  stateRead({ kind }: ObservedRead, durationMs: number): void {
    const endedMs = this.nowMs();
    this.record(`read ${kind}`, endedMs - durationMs, endedMs);
  }

  /** Flushes the remaining spans. */
  close(): Promise<void> {
    return this.exporter.close();
  }

  private record(name: string, startedMs: number, endedMs: number): void {
    const parent = this.current.getStore();
    if (parent === undefined) return;
    this.end(this.start({ name, kind: SpanKind.SPAN_KIND_INTERNAL, parent, startedMs }), Math.max(startedMs, endedMs));
  }

  /** Whether to sample a trace that starts on this server. */
  private shouldSample(): boolean {
    return this.options.random.below(million) < this.options.config.samplingPerMillion;
  }

  private start(start: SpanStart): OpenSpan {
    const { random } = this.options;
    return { ...start, traceId: start.parent?.traceId ?? random.bytes(16), spanId: random.bytes(8) };
  }

  /** Ends a span. `failure` is the error message that the client receives. */
  private end({ parent, startedMs, attributes = {}, ...span }: OpenSpan, endedMs: number, failure?: string): void {
    this.exporter.add({
      ...span,
      parentSpanId: parent?.spanId ?? new Uint8Array(),
      attributes: Object.entries(attributes).map(([key, value]) => textAttribute(key, value)),
      status: failure === undefined ? undefined : { code: StatusCode.STATUS_CODE_ERROR, message: failure },
      startTimeUnixNano: this.unixNanos(startedMs),
      endTimeUnixNano: this.unixNanos(endedMs),
    });
  }

  private nowMs(): number {
    return this.options.clock.monotonicMs();
  }

  private unixNanos(monotonicMs: number): bigint {
    return BigInt(Math.round((this.epochMs + monotonicMs) * 1000)) * 1000n;
  }
}

const batchSpans = 512;
/** Maximum queued spans. Further spans are dropped. */
const waitingSpansMax = 4096;
const intervalMs = 2000;
const exportTimeoutMs = 5000;

const { path } = methodsOf(TraceServiceDefinition).export;

/** Sends spans to a collector in batches, using OTLP over gRPC. Spans are dropped if the collector does not respond. */
class Exporter {
  private readonly options: TracingOptions;
  private readonly client: Client;
  private waiting: Span[] = [];
  private sending: Promise<void> | undefined;
  private cancel: (() => void) | undefined;
  private reachable = true;
  private closed = false;

  constructor(options: TracingOptions) {
    this.options = options;
    this.client = new Client(options.config.address, credentials.createInsecure());
  }

  add(span: Span): void {
    if (this.closed || this.waiting.length >= waitingSpansMax) return;
    this.waiting.push(span);
    if (this.waiting.length >= batchSpans) void this.flush();
    else this.cancel ??= this.options.clock.after(intervalMs, () => void this.flush());
  }

  /** Flushes the queued spans, giving up after the export timeout. */
  async close(): Promise<void> {
    await this.flush();
    this.closed = true;
    this.client.close();
  }

  /** Sends the queued spans, one batch at a time. Never rejects. */
  private async flush(): Promise<void> {
    this.cancel?.();
    this.cancel = undefined;
    await this.sending;
    const spans = this.waiting;
    // An earlier call may just have taken the spans.
    if (spans.length === 0) return await this.sending;
    this.waiting = [];
    this.sending = this.send(spans).then(
      () => this.report(undefined),
      (error: unknown) => this.report(error),
    );
    await this.sending;
  }

  private send(spans: Span[]): Promise<void> {
    const { serviceName, instanceId } = this.options.config;
    const attributes = [textAttribute("service.name", serviceName)];
    if (instanceId !== "") attributes.push(textAttribute("service.instance.id", instanceId));
    const scopeSpans = [{ scope: { name: "litecd", version: litecdVersion }, spans }];
    const request = { resourceSpans: [{ resource: { attributes }, scopeSpans }] };
    return new Promise((resolve, reject) => {
      this.client.makeUnaryRequest(
        path,
        (value: ExportTraceServiceRequest) => Buffer.from(ExportTraceServiceRequest.encode(value).finish()),
        (bytes: Buffer) => ExportTraceServiceResponse.decode(bytes),
        request,
        { deadline: this.options.clock.wallMs() + exportTimeoutMs },
        (error) => (error === null ? resolve() : reject(error)),
      );
    });
  }

  /** Logs once when the collector becomes unreachable and once when it recovers. */
  private report(failure: unknown): void {
    const { logger, config } = this.options;
    const reachable = failure === undefined;
    if (reachable === this.reachable) return;
    this.reachable = reachable;
    if (reachable) logger.info("trace export recovered", { address: config.address });
    else logger.warn("failed to export traces to the collector", { address: config.address, error: failure });
  }
}

/** Identifies a parent span. */
interface Parent {
  readonly traceId: Uint8Array;
  readonly spanId: Uint8Array;
}

interface SpanStart {
  readonly name: string;
  readonly kind: SpanKind;
  readonly parent: Parent | undefined;
  readonly startedMs: number;
  readonly attributes?: Readonly<Record<string, string>>;
}

type OpenSpan = SpanStart & Parent;

const million = 1_000_000;

const pattern = /^[0-9a-f]{2}-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(?:-.*)?$/;

/**
 * Parses a W3C `traceparent` header. Returns the parent span if the trace is sampled, and "no" if it is not. Returns undefined if the
 * header is missing or malformed; the sampling rate then decides whether to trace the call.
 */
function parseTraceparent(traceparent: string | undefined): Parent | "no" | undefined {
  const [, traceId = "", spanId = "", flags = ""] = pattern.exec(traceparent ?? "") ?? [];
  if (/^0*$/.test(traceId) || /^0*$/.test(spanId)) return undefined;
  const isSampled = (Number.parseInt(flags, 16) & 1) === 1;
  return isSampled ? { traceId: Buffer.from(traceId, "hex"), spanId: Buffer.from(spanId, "hex") } : "no";
}

function textAttribute(key: string, value: string): KeyValue {
  return { key, value: { value: { $case: "stringValue", value } } };
}
