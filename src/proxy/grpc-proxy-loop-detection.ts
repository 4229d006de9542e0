/**
 * Loop detection for the gRPC proxy. Each proxy adds its own random id to a header of the requests that it forwards. A proxy rejects any
 * request that already carries its id. This works regardless of host names and addresses, and through TCP gateways and load balancers.
 */
import { randomUUID } from "node:crypto";
import type { CallContext } from "../serving/grpc/handler-types.js";
import { getForwardableMetadata, type Metadata, unavailable } from "./caller-metadata.js";

const viaKey = "litecd-proxy-via";
const proxyId = randomUUID();
const requestLoopError = unavailable(
  "request loop: the endpoint leads back to a proxy that has already forwarded this request",
);

/**
 * Metadata for a request that originates in this proxy. All such requests share this object, so that their headers are HPACK-encoded only
 * once.
 */
export const viaThisProxy: Metadata = { [viaKey]: proxyId };

export function isFromProxy({ metadata }: CallContext): boolean {
  return metadata.has(viaKey);
}

/** Returns the metadata for forwarding a call. Throws a WireError if the call has already passed through this proxy. */
export function forwardedMetadata(context: CallContext): Metadata {
  const ids = context.metadata.get(viaKey)?.flatMap((value) => value.match(/[\w-]+/g) ?? []) ?? [];
  if (ids.includes(proxyId)) throw requestLoopError;
  const metadata = getForwardableMetadata(context);
  if (ids.length === 0 && Object.keys(metadata).length === 0) return viaThisProxy;
  return { ...metadata, [viaKey]: [...ids, proxyId].join(",") };
}

/** Whether the error reports a request loop. A request that fails with this error has not reached a member. */
export function isLoop(error: unknown): boolean {
  return error instanceof Error && error.message === requestLoopError.message;
}
