/** Contains `createClient`, which assembles a client from its components, and the code that closes a client. */

import type * as rpc from "../../proto/gen/etcd/rpc.js";
import type { AuthAdmin, Cluster, Maintenance } from "./admin/admin-types.js";
import { AuthCalls } from "./admin/auth.js";
import { ClusterCalls, type ClusterInfo, MemberSync } from "./admin/cluster.js";
import { MaintenanceCalls } from "./admin/maintenance.js";
import { type ClientBundle, expandBundle } from "./bundle.js";
import { describeType } from "./bytes.js";
import { ClientContext } from "./calls/client-context.js";
import type { CallOptions } from "./calls/options.js";
import { authMethods, kvMethods } from "./calls/rpc-table.js";
import { Calls, type TimedResponse } from "./calls/send-rpc.js";
import { LeaderTracker } from "./calls/topology.js";
import type { EtcdClient } from "./client-types.js";
import { utf8 } from "./codecs.js";
import { withJson } from "./json/json-form.js";
import { toHeader, toRevision } from "./kv/convert.js";
import { Increments } from "./kv/increment.js";
import type { Header, RevisionInput } from "./kv/key-value.js";
import { KvView } from "./kv/kv.js";
import { NamespacedCalls } from "./kv/namespace.js";
import { UpdateQueues } from "./kv/update-queue.js";
import { ClientLeases } from "./lease/leases.js";
import { Renewals } from "./lease/renewals.js";
import { SpareLeases } from "./lease/spare-leases.js";
import type { Leases } from "./lease/types.js";
import { known, knownClientOptions, knownPlainCalls } from "./option-names.js";
import { type ClientOptions, endpointDefault, type PasswordAuth, resolveSettings, type TokenAuth } from "./options.js";
import { rawClient } from "./raw/raw.js";
import type { RawClient } from "./raw/raw-types.js";
import { type ClientState, ConnectionTracker, type StatusEvent, StatusPublisher } from "./status-events.js";
import { Credentials } from "./transport/auth-tokens.js";
import { Endpoints } from "./transport/endpoint-balancer.js";
import { grpcJsTransport, grpcTransport } from "./transport/lazy-grpc.js";
import type { Method, Transport } from "./transport/transport.js";

/** Creates a client for the local server at `http://127.0.0.1:2379`, the same default as etcdctl. */
export function createClient(): EtcdClient;
/**
 * Creates a client from the parsed JSON of a bundle, which `litecd init` and `litectl cert issue --bundle` write. Spread the bundle to add
 * other options. The caller must close the client.
 */
export function createClient(options: ClientBundle & Omit<ClientOptions, "endpoints">): EtcdClient;
/**
 * Creates a client, which connects on first use. The caller must close it. Throws a TypeError if no endpoint is given, for example because
 * an environment variable is unset.
 */
export function createClient(options: ClientOptions): EtcdClient;
export function createClient(...given: [options?: ClientOptions]): EtcdClient {
  const options = given.length === 0 ? { endpoints: endpointDefault } : validateOptions(given[0]);
  const settings = resolveSettings(options);
  const statusPublisher = new StatusPublisher();
  const connectionTracker = new ConnectionTracker(statusPublisher, settings.log);
  const endpoints = new Endpoints(settings, selectTransport(options), connectionTracker);
  const credentials = new Credentials(settings.auth, (login) => authenticate(calls, login));
  const leader = new LeaderTracker((change) => statusPublisher.publish(withJson({ type: "leader", ...change })));
  const context = new ClientContext({ settings, endpoints, credentials, leader, statusPublisher, connectionTracker });
  const calls: Calls = new Calls(context);
  const { namespace = "" } = options;
  return new Client(namespace.length === 0 ? calls : new NamespacedCalls(calls, namespace));
}

/** Validates the options at run time, for callers without type checking. Throws a TypeError. */
function validateOptions(given: ClientOptions | undefined): ClientOptions {
  if (typeof given !== "object" || given === null) {
    const advice = `call it without arguments to connect to http://${endpointDefault}`;
    throw new TypeError(`createClient() expects { endpoints, … }, not ${describeType(given)}; ${advice}`);
  }
  const options = expandBundle(given);
  const { tls, auth, retry, keepAlive } = options;
  knownClientOptions.client.check(options);
  knownClientOptions.tls.check(tls);
  knownClientOptions.retry.check(retry);
  if (keepAlive !== false) knownClientOptions.keepAlive.check(keepAlive);
  if (auth === undefined) return options;
  knownClientOptions.auth.check(auth as PasswordAuth & TokenAuth);
  if (!("username" in auth) && !("token" in auth))
    throw new TypeError("auth must be { username, password } or { token }");
  return options;
}

function selectTransport({ transport = grpcTransport }: ClientOptions): Transport {
  return transport === "grpc-js" ? grpcJsTransport : transport;
}

async function authenticate(calls: Calls, login: rpc.AuthenticateRequest): Promise<string> {
  return (await calls.unary(authMethods.authenticate, login)).token;
}

/** Wraps `Calls` with option validation, for methods that pass the application's options through unchanged. */
class CheckedCalls extends Calls {
  readonly #calls: Calls;

  constructor(calls: Calls) {
    super(calls.context);
    this.#calls = calls;
  }

  override async unary<Req, Res>(
    method: Method<Req, Res>,
    request: rpc.DeepPartial<Req>,
    options?: CallOptions,
  ): Promise<Res> {
    this.check(method, options);
    return await this.#calls.unary(method, request, options);
  }

  override async timed<Req, Res>(
    method: Method<Req, Res>,
    request: rpc.DeepPartial<Req>,
    options?: CallOptions,
  ): Promise<TimedResponse<Res>> {
    this.check(method, options);
    return await this.#calls.timed(method, request, options);
  }

  override serverStream<Req, Res>(
    method: Method<Req, Res>,
    request: rpc.DeepPartial<Req>,
    options?: CallOptions,
  ): AsyncGenerator<Res> {
    this.check(method, options);
    return this.#calls.serverStream(method, request, options);
  }

  override mapWatchRequest(create: rpc.WatchCreateRequest): rpc.WatchCreateRequest {
    return this.#calls.mapWatchRequest(create);
  }

  override mapWatchResponse(response: rpc.WatchResponse): void {
    this.#calls.mapWatchResponse(response);
  }

  private check(method: Pick<Method<never, unknown>, "called">, options: CallOptions | undefined): void {
    (knownPlainCalls[method.called ?? ""] ?? known.call).check(options, [], method.called);
  }
}

class Client extends KvView<string> implements EtcdClient {
  readonly leases: Leases;
  readonly auth: AuthAdmin;
  readonly cluster: Cluster;
  readonly maintenance: Maintenance;
  readonly raw: RawClient;
  private readonly checked: Calls;
  private readonly clientLeases: ClientLeases;
  private readonly membership: MemberSync;

  constructor(calls: Calls) {
    const checked = new CheckedCalls(calls);
    const renewals = new Renewals(calls);
    const leases = new ClientLeases(checked, renewals);
    const { context } = calls;
    const state = { spareLeases: new SpareLeases(context, renewals), updates: new UpdateQueues(context) };
    super(calls, utf8, { ...state, leases, increments: new Increments(state) });
    this.checked = checked;
    this.clientLeases = leases;
    this.leases = leases;
    this.auth = new AuthCalls(this.checked);
    this.cluster = new ClusterCalls(this.checked);
    this.maintenance = new MaintenanceCalls(this.checked);
    this.raw = rawClient(this.checked, renewals);
    this.membership = new MemberSync(this.checked);
  }

  get state(): ClientState {
    return this.calls.context.state;
  }

  get endpoints(): readonly string[] {
    return this.calls.context.endpoints.names();
  }

  setEndpoints(endpoints: string | readonly string[]): void {
    this.calls.context.endpoints.replace(endpoints);
  }

  sync(options: CallOptions = {}): Promise<void> {
    return this.membership.sync(options);
  }

  ready(options: CallOptions = {}): Promise<ClusterInfo> {
    return this.membership.ready(options);
  }

  status(options: { readonly signal?: AbortSignal | undefined } = {}): AsyncIterableIterator<StatusEvent> {
    known.status.check(options);
    return this.calls.context.statusPublisher.subscribe(options.signal);
  }

  async compact(
    revision: RevisionInput,
    options: CallOptions & { readonly physical?: boolean | undefined } = {},
  ): Promise<Header> {
    const request = { revision: toRevision(revision), physical: options.physical ?? false };
    return toHeader((await this.checked.unary(kvMethods.compact, request, options)).header);
  }

  /** Pending calls reject with code "ClientClosed" and watch loops end. Leases are left to expire, not revoked. */
  async close(): Promise<void> {
    // Both begin at once, or a part that reacts to its lost lease would be granted another.
    await Promise.all([this.clientLeases.close(), this.calls.context.close()]);
    await this.membership.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
