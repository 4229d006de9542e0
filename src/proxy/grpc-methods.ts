/**
 * The gRPC methods of the proxy. Messages are forwarded as raw bytes, unless a namespace requires rewriting them. The proxy itself handles
 * watches, lease renewals, serializable reads and the member list.
 */

import { BinaryReader } from "@bufbuild/protobuf/wire";
import { encoded } from "../../proto/encoded.js";
import { ElectionDefinition } from "../../proto/gen/etcd/election.js";
import { HealthDefinition } from "../../proto/gen/etcd/health.js";
import { LockDefinition } from "../../proto/gen/etcd/lock.js";
import * as rpc from "../../proto/gen/etcd/rpc.js";
import { BackupDefinition } from "../../proto/gen/litecd/backup.js";
import { ClientsDefinition } from "../../proto/gen/litecd/clients.js";
import { SpaceDefinition } from "../../proto/gen/litecd/space.js";
import { TimesDefinition } from "../../proto/gen/litecd/times.js";
import { TrustDefinition } from "../../proto/gen/litecd/trust.js";
import { methodsOf } from "../../proto/methods.js";
import { Code, WireError } from "../../proto/status.js";
import { linkSignals } from "../base/async/abort.js";
import { type Interval, rangeToInterval } from "../base/keys/keys.js";
import { EtcdError } from "../client/errors.js";
import { prefixMappingFor } from "../client/kv/namespace.js";
import type { Method as MemberMethod } from "../client/transport/transport.js";
import { decodeMessage, verbatim } from "../grpc/frames.js";
import { type CallContext, connectionId, Encoded, proxyClientKey } from "../serving/grpc/handler-types.js";
import { decodeRequest } from "../serving/grpc/handlers.js";
import { type Definition, duplex, type Method, serverStream, unary } from "../serving/grpc/types.js";
import { getCaller, toWireError } from "./caller-metadata.js";
import { forwardedMetadata, isFromProxy } from "./grpc-proxy-loop-detection.js";
import type { Renewals } from "./lease-renewals.js";
import { callsMax } from "./member-connections.js";
import type { Members } from "./member-selection.js";
import { type Cache, type EncodedResponse, writtenRanges } from "./range-cache.js";
import type { Feeds } from "./watch-coalescing.js";
import type { createWatch } from "./watch-service.js";

export interface ProxyParts {
  readonly members: Members;
  readonly feeds: Feeds;
  readonly cache: Cache;
  readonly renewals: Renewals;
  readonly watch: ReturnType<typeof createWatch>;
  /** The key prefix from `--namespace`, or empty if there is none. */
  readonly namespace: Uint8Array;
  /** Whether a serializable read must be at least as recent as every earlier response of the proxy. */
  readonly keepsOrder: boolean;
  /** Returns the member list to advertise to clients. If undefined, clients get the cluster's own list. */
  readonly listed: (() => rpc.Member[]) | undefined;
}

interface ForwardedMethod extends Definition<unknown, unknown> {
  readonly responseStream: boolean;
}

const kv = methodsOf(rpc.KVDefinition);
const lease = methodsOf(rpc.LeaseDefinition);
const cluster = methodsOf(rpc.ClusterDefinition);
const maintenance = methodsOf(rpc.MaintenanceDefinition);
const { watch: watchMethod } = methodsOf(rpc.WatchDefinition);
const otherServices = [
  rpc.AuthDefinition,
  LockDefinition,
  ElectionDefinition,
  HealthDefinition,
  TimesDefinition,
  BackupDefinition,
  ClientsDefinition,
  SpaceDefinition,
];
const definitions = [kv, lease, cluster, maintenance, ...otherServices.map((service) => methodsOf(service))].flatMap(
  (service): ForwardedMethod[] => Object.values(service),
);

export function proxyMethods(parts: ProxyParts): ReadonlyMap<string, Method> {
  const { watch, renewals, listed, members } = parts;
  const forwarder = new Forwarder(parts);
  const own = [
    duplex(watchMethod, watch),
    duplex(lease.leaseKeepAlive, (requests, context) => renewals.serve(requests, context)),
    ...Object.values(methodsOf(TrustDefinition)).map(({ path }) => refuseTrustCall(path)),
    ...(listed === undefined
      ? []
      : [
          unary(cluster.memberList, async (_, context) => {
            // When another proxy calls MemberList, the call is a health probe. The probe must fail if this proxy cannot reach a member, or
            // would forward calls back to the calling proxy.
            if (isFromProxy(context))
              await members.checkRoute({ metadata: forwardedMetadata(context), signal: context.signal });
            return { header: members.header ?? rpc.ResponseHeader.create(), members: listed() };
          }),
        ]),
  ];
  return new Map([...definitions.map((each) => forwarder.method(each)), ...own].map((method) => [method.path, method]));
}

/**
 * A member checks the caller's certificate so that a revocation or a CA rotation does not lock the caller out. In a forwarded call, it
 * would see the proxy's certificate instead. The proxy's own port may also be plaintext, which would expose join tokens.
 */
function refuseTrustCall(path: string): Method {
  const message =
    "litecd: the gRPC proxy does not forward requests for tokens and certificates; connect to a member directly";
  return unary({ path, requestType: verbatim, responseType: verbatim }, () =>
    Promise.reject(new WireError({ code: Code.FAILED_PRECONDITION, message })),
  );
}

/** Methods whose streams can each have megabytes in flight. */
const largeStreamMethods = new Set([kv.rangeStream.path, maintenance.snapshot.path]);
/** Methods that invalidate the whole cache. They either change permissions, or write keys that cannot be determined from the request. */
const invalidatesWholeCache =
  /\/(LeaseRevoke|Lock|Unlock|Campaign|Proclaim|Resign|Auth(Enable|Disable)|(User|Role)(Delete|ChangePassword|Revoke\w+))$/;

/** A get of one key or a small put rarely queues at a member. Without their client's id, these calls share cached headers. */
function isSmallCall({ path }: Route, request: Uint8Array): boolean {
  if (path === kv.put.path) return request.length < 2048;
  return path === kv.range.path && decodeRequest(rpc.RangeRequest, request).rangeEnd.length === 0;
}

class Forwarder {
  private readonly parts: ProxyParts;
  /** The highest revision of any KV response. Tracked only if `keepsOrder` is set. */
  private highestRevision = 0;

  constructor(parts: ProxyParts) {
    this.parts = parts;
  }

  method(definition: ForwardedMethod): Method {
    const { path } = definition;
    const raw = { path, requestType: verbatim, responseType: verbatim };
    const route = { ...definition, member: rawMethod(path) };
    if (definition.responseStream) return serverStream(raw, (bytes, context) => this.stream(route, bytes, context));
    return unary(raw, async (bytes, context) => {
      const response = await this.unary(route, this.addNamespace(route, bytes), context);
      return new Encoded([response.bytes]);
    });
  }

  private async unary(route: Route, bytes: Uint8Array, context: CallContext): Promise<EncodedResponse> {
    const { cache, feeds, keepsOrder } = this.parts;
    if (route.path === kv.range.path) {
      const request = decodeRequest(rpc.RangeRequest, bytes);
      if (!request.serializable) {
        const response = await this.forward(route, bytes, context);
        // Hold the response until upstream watches have resumed. A client-side cache compares this response's revision with the revision of
        // its own watch. If the cluster was restored from a backup, that watch must fail before the client sees this response.
        if (feeds.isResuming) await feeds.resumed(context.signal);
        return response;
      }
      const read = { request, bytes, caller: getCaller(context), revisionMin: this.highestRevision };
      return cache.read(read, () => this.forwardInOrder(route, bytes, context));
    }
    if (keepsOrder && route.path === kv.txn.path && writtenRanges(decodeRequest(rpc.TxnRequest, bytes)).length === 0) {
      return this.forwardInOrder(route, bytes, context);
    }
    try {
      return await this.forward(route, bytes, context);
    } finally {
      if (cache.size > 0) cache.invalidate(keysWritten(route.path, bytes));
    }
  }

  private async forward(route: Route, request: Uint8Array, context: CallContext): Promise<EncodedResponse> {
    const { members, keepsOrder } = this.parts;
    const metadata = forwardedMetadata(context);
    const bytes = await members.unary(route.member, request, {
      metadata: isSmallCall(route, request) ? metadata : { ...metadata, [proxyClientKey]: connectionId(context) },
      signal: context.signal,
    });
    const revision = route.path.startsWith("/etcdserverpb.KV/") ? readRevision(bytes) : 0;
    if (keepsOrder) this.highestRevision = Math.max(this.highestRevision, revision);
    return { bytes: this.stripNamespace(route, bytes), revision };
  }

  /**
   * Forwards a read whose response must be at least as recent as all earlier responses. If the response is too old, waits for the member to
   * catch up and retries.
   */
  private async forwardInOrder(route: Route, request: Uint8Array, context: CallContext): Promise<EncodedResponse> {
    const { highestRevision } = this;
    const response = await this.forward(route, request, context);
    if (response.revision >= highestRevision) return response;
    await this.parts.members.catchUp(context.signal);
    const retried = await this.forward(route, request, context);
    // The member has caught up, so a lower revision means that the cluster was restored from a backup. Accept the lower revision from now
    // on.
    if (retried.revision < highestRevision) this.highestRevision = retried.revision;
    return retried;
  }

  private async *stream(route: Route, bytes: Uint8Array, context: CallContext): AsyncGenerator<Uint8Array> {
    const request = this.addNamespace(route, bytes);
    const done = new AbortController();
    const either = linkSignals(done.signal, context.signal);
    const { signal } = either;
    try {
      const slots = largeStreamMethods.has(route.path) ? callsMax / 8 : 1;
      const stream = await this.parts.members.duplex(route.member, {
        metadata: { ...forwardedMetadata(context), [proxyClientKey]: connectionId(context) },
        signal,
        slots,
      });
      stream.write(request);
      stream.end();
      for await (const response of stream) yield this.stripNamespace(route, response);
    } catch (error) {
      throw toWireError(error);
    } finally {
      done.abort();
      either.dispose();
    }
  }

  private addNamespace({ member, requestType }: Route, bytes: Uint8Array): Uint8Array {
    const { namespace } = this.parts;
    const addNamespace = namespace.length === 0 ? undefined : prefixMappingFor<unknown, unknown>(member).addPrefix;
    if (addNamespace === undefined) return bytes;
    try {
      const request = addNamespace(decodeRequest(requestType, bytes), namespace);
      return encoded((writer) => requestType.encode(request, writer));
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      throw new WireError({ code: error.grpcStatus as Code, message: error.message }, { cause: error });
    }
  }

  private stripNamespace({ member, responseType }: Route, bytes: Uint8Array): Uint8Array {
    const { namespace } = this.parts;
    const stripNamespace = namespace.length === 0 ? undefined : prefixMappingFor<unknown, unknown>(member).stripPrefix;
    if (stripNamespace === undefined) return bytes;
    const response = decodeMessage(responseType, bytes);
    stripNamespace(response, namespace);
    return encoded((writer) => responseType.encode(response, writer));
  }
}

interface Route extends ForwardedMethod {
  readonly member: MemberMethod<Uint8Array, Uint8Array>;
}

function rawMethod(path: string): Route["member"] {
  return { path, kind: "write", leader: "irrelevant", encode: identity, decode: identity, fromPartial: identity };
}

function identity(bytes: Uint8Array): Uint8Array {
  return bytes;
}

function keysWritten(path: string, bytes: Uint8Array): readonly Interval[] | "anything" {
  switch (path) {
    case kv.put.path:
      return [rangeToInterval(decodeRequest(rpc.PutRequest, bytes).key, new Uint8Array())];
    case kv.deleteRange.path: {
      const { key, rangeEnd } = decodeRequest(rpc.DeleteRangeRequest, bytes);
      return [rangeToInterval(key, rangeEnd)];
    }
    case kv.txn.path:
      return writtenRanges(decodeRequest(rpc.TxnRequest, bytes));
  }
  return invalidatesWholeCache.test(path) ? "anything" : [];
}

const headerTag = 0x0a;

/** Reads the revision from an encoded KV response, whose first field is always the header. */
function readRevision(response: Uint8Array): number {
  if (response[0] !== headerTag) return 0;
  const reader = new BinaryReader(response.subarray(1));
  return Number(rpc.ResponseHeader.decode(reader, reader.uint32()).revision);
}
