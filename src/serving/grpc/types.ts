/** gRPC method descriptors: a path, request and response codecs, a handler and a streaming mode. */
import type { Codec } from "../../grpc/frames.js";
import type { Duplex, Encoded, ServerStream, Unary } from "./handler-types.js";

interface MethodBase<Request, Response> {
  /** `/package.Service/Method`. */
  readonly path: string;
  readonly request: Codec<Request>;
  readonly response: Codec<Response>;
}

export interface UnaryMethod<Request = unknown, Response = unknown> extends MethodBase<Request, Response> {
  readonly kind: "unary";
  /** A large response may be returned already encoded. */
  readonly handler: Unary<Request, Response | Encoded>;
}

export interface ServerStreamMethod<Request = unknown, Response = unknown> extends MethodBase<Request, Response> {
  readonly kind: "serverStream";
  readonly handler: ServerStream<Request, Response>;
}

export interface DuplexMethod<Request = unknown, Response = unknown> extends MethodBase<Request, Response> {
  readonly kind: "duplex";
  /** May yield already encoded responses, so that several clients can share one encoding. */
  readonly handler: Duplex<Request, Response | Encoded>;
}

export type Method = UnaryMethod | ServerStreamMethod | DuplexMethod;

/** A generated method definition with its path. */
export interface Definition<Request, Response> {
  readonly path: string;
  readonly requestType: Codec<Request>;
  readonly responseType: Codec<Response>;
}

/**
 * Creates a unary method. Like {@link serverStream} and {@link duplex}, this function type-checks the handler against the codecs. It then
 * erases the types so that all methods fit in one table. Erasing the types is safe because each handler receives only requests that its own
 * codec decoded.
 */
export function unary<Req, Res>(
  { path, requestType: request, responseType: response }: Definition<Req, Res>,
  handler: Unary<Req, Res | Encoded>,
): Method {
  const method: UnaryMethod<Req, Res> = { kind: "unary", path, request, response, handler };
  return method as unknown as UnaryMethod;
}

/** Creates a server-streaming method. */
export function serverStream<Req, Res>(
  { path, requestType: request, responseType: response }: Definition<Req, Res>,
  handler: ServerStream<Req, Res>,
): Method {
  const method: ServerStreamMethod<Req, Res> = { kind: "serverStream", path, request, response, handler };
  return method as unknown as ServerStreamMethod;
}

/** Creates a bidirectional streaming method. */
export function duplex<Req, Res>(
  { path, requestType: request, responseType: response }: Definition<Req, Res>,
  handler: Duplex<Req, Res | Encoded>,
): Method {
  const method: DuplexMethod<Req, Res> = { kind: "duplex", path, request, response, handler };
  return method as unknown as DuplexMethod;
}

/** Splits `/etcdserverpb.KV/Put` into service `etcdserverpb.KV` and method `Put`. Returns undefined for a malformed path. */
export function splitPath(path: string): { readonly service: string; readonly name: string } | undefined {
  const slash = path.lastIndexOf("/");
  if (!path.startsWith("/") || slash < 1) return undefined;
  return { service: path.slice(1, slash), name: path.slice(slash + 1) };
}
