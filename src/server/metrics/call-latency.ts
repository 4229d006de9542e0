/**
 * Wraps every unary handler, for both gRPC and the JSON gateway, to record its latency and log slow calls. This keeps metrics, logging and
 * tracing out of the handlers.
 */
import { encodedLength } from "../../../proto/encoded-length.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import type { Clock } from "../../runtime/clock.js";
import type { LogFields, Logger } from "../../runtime/logger.js";
import { type CallContext, Encoded, type Unary } from "../../serving/grpc/handler-types.js";
import type { Metrics } from "../../serving/metrics/definitions.js";
import type { Histogram } from "../../serving/metrics/instruments.js";
import { serviceMethods } from "../api/service-methods.js";
import type { Services } from "../api/types.js";
import { describeKeys, describePut, describeRange, describeTxn, durationText } from "./describe-requests.js";

export interface CallObserverOptions {
  readonly metrics: Metrics;
  readonly logger: Logger;
  readonly clock: Clock;
  /** `--warning-unary-request-duration`: calls that take longer are logged. */
  readonly slowCallMs: number;
}

/** Returns the services with latency metrics and slow-call logging added. */
export function observeCalls(services: Services, options: CallObserverOptions): Services {
  const { clock, slowCallMs } = options;
  return wrapUnaryHandlers(services, (path, handler) => {
    const [succeeded, failed] = getHistograms(options.metrics, path);
    return (request, context) => {
      const startedMs = clock.monotonicMs();
      const result = handler(request, context);
      const ended = (histogram: Histogram | undefined, response: unknown): void => {
        const tookMs = clock.monotonicMs() - startedMs;
        histogram?.observe(tookMs / 1000);
        const stats = (): LogFields => statsLine(options, { path, request, response, context, tookMs });
        if (tookMs > slowCallMs) options.logger.warn("request stats", stats());
        else options.logger.debug("request stats", stats);
      };
      result.then(
        (response) => ended(succeeded, response),
        (error: unknown) => {
          ended(failed, undefined);
          if (error instanceof WireError && oversized.has(error.message)) recordOversized(options, error, context);
        },
      );
      return result;
    };
  });
}

/** The errors of the limits that keep one request from exhausting the members. */
const oversized: ReadonlySet<string> = new Set(
  [status.AppliedWithoutResponse, status.ResponseTooLarge, status.TxnScansTooMuch].map(({ message }) => message),
);

function recordOversized({ metrics, logger, clock }: CallObserverOptions, error: WireError, call: CallContext): void {
  metrics.oversizedRequestSeconds.set(Math.floor(clock.wallMs() / 1000));
  logger.warn("a request read too much data", { remote: call.remote, error: error.message });
}

type AnyUnary = Unary<unknown, unknown>;

/** Wraps a handler. `path` is the gRPC method path. */
export type HandlerWrapper = (path: string, handler: AnyUnary) => AnyUnary;

/** Returns the services with `wrap` applied to each unary handler. */
export function wrapUnaryHandlers(services: Services, wrap: HandlerWrapper): Services {
  const wrapped = Object.entries(services).map(([service, handlers]: [string, Record<string, AnyUnary>]) => {
    const wrappedHandlers = Object.entries(handlers).map(([name, handler]) => {
      const method = serviceMethods[service as keyof Services][name.replace(/Encoded$/, "")];
      // Streaming handlers are not wrapped, because the duration of a stream is not a meaningful latency.
      return [name, method?.responseStream === false ? wrap(method.path, handler) : handler];
    });
    return [service, Object.fromEntries(wrappedHandlers)];
  });
  // The cast restores the keys of `services`, which the return type of `Object.fromEntries` loses.
  return Object.fromEntries(wrapped) as Services;
}

/** Returns the success and failure histograms for a method. Only KV, Lease, Auth and Alarm methods have histograms. */
function getHistograms({ serverRequestDurationSeconds }: Metrics, path: string): readonly (Histogram | undefined)[] {
  const [, service, type = ""] = /\/etcdserverpb\.(KV|Lease|Auth|Maintenance)\/(.*)$/.exec(path) ?? [];
  if (service === undefined || (service === "Maintenance" && type !== "Alarm")) return [];
  return ["true", "false"].map((success) => serverRequestDurationSeconds.labels({ type, success }));
}

interface SlowCall {
  readonly path: string;
  readonly request: unknown;
  /** Undefined if the call failed. */
  readonly response: unknown;
  readonly context: CallContext;
  readonly tookMs: number;
}

/** Returns the fields of etcd's "request stats" log line. */
function statsLine({ clock }: CallObserverOptions, call: SlowCall): LogFields {
  const { requests, requestBytes, responses, responseBytes, content } = collectStats(call);
  return {
    "start time": new Date(clock.wallMs() - call.tookMs).toISOString(),
    "time spent": durationText(call.tookMs),
    remote: call.context.remote,
    "response type": call.path,
    "request count": requests,
    "request size": requestBytes,
    "response count": responses,
    "response size": responseBytes,
    "request content": content,
  };
}

interface CallStats {
  readonly requests: number;
  readonly requestBytes: number;
  readonly responses: number;
  readonly responseBytes: number;
  readonly content: string;
}

/**
 * Placeholder stats for all calls except Range, Put, DeleteRange and Txn. As in etcd, their content is not logged, because it may contain
 * secrets.
 */
const undescribed: CallStats = { requests: -1, requestBytes: -1, responses: -1, responseBytes: -1, content: "" };

function collectStats({ path, request, response }: SlowCall): CallStats {
  switch (path) {
    case "/etcdserverpb.KV/Range": {
      const { req, res, sizes } = measure([rpc.RangeRequest, rpc.RangeResponse], request, response);
      return { requests: 0, responses: Number(res?.count ?? 0), ...sizes, content: describeRange(req) };
    }
    case "/etcdserverpb.KV/Put": {
      const { req, sizes } = measure([rpc.PutRequest, rpc.PutResponse], request, response);
      return { requests: 1, responses: 0, ...sizes, content: describePut(req) };
    }
    case "/etcdserverpb.KV/DeleteRange": {
      const { req, res, sizes } = measure([rpc.DeleteRangeRequest, rpc.DeleteRangeResponse], request, response);
      return { requests: 0, responses: Number(res?.deleted ?? 0), ...sizes, content: describeKeys(req) };
    }
    case "/etcdserverpb.KV/Txn": {
      const { req, res, sizes } = measure([rpc.TxnRequest, rpc.TxnResponse], request, response);
      const requests = res?.succeeded === true ? req.success.length : req.failure.length;
      return { requests, responses: 0, ...sizes, content: describeTxn(req) };
    }
    default:
      return undescribed;
  }
}

interface Measured<Req, Res> {
  readonly req: Req;
  /** The response. For an encoded response, only the first chunk is decoded. That chunk has every field needed for the log. */
  readonly res: Res | undefined;
  readonly sizes: Pick<CallStats, "requestBytes" | "responseBytes">;
}

/**
 * Computes the encoded sizes of a request and its response. Large responses are already encoded, so only small responses have to be encoded
 * here just to measure them.
 */
function measure<Req, Res>(
  [requests, responses]: readonly [rpc.MessageFns<Req>, rpc.MessageFns<Res>],
  request: unknown,
  response: unknown,
): Measured<Req, Res> {
  const req = request as Req;
  const requestBytes = encodedLength((writer) => requests.encode(req, writer));
  if (response instanceof Encoded) {
    const [head = new Uint8Array()] = response.produce(1);
    const responseBytes = response.chunks.reduce((sum, { length }) => sum + length, 0);
    return { req, res: responses.decode(head), sizes: { requestBytes, responseBytes } };
  }
  const res = response as Res | undefined;
  const responseBytes = res === undefined ? 0 : responses.encode(res).finish().length;
  return { req, res, sizes: { requestBytes, responseBytes } };
}
