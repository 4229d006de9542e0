/** Builds the raw client, which exposes every RPC with etcd's protobuf messages. */
import { type DeepPartial, WatchCreateRequest, type WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { OptionNames } from "../../base/option-names.js";
import { isBytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import {
  authMethods,
  backupMethods,
  clientsMethods,
  clusterMethods,
  electionMethods,
  healthMethods,
  kvMethods,
  leaseMethods,
  lockMethods,
  maintenanceMethods,
  moveMethods,
  spaceMethods,
  streamMethods,
  timesMethods,
  trustMethods,
} from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { withJson } from "../json/json-form.js";
import { keepAliveOnce, keepAliveResponses } from "../lease/keep-alive-calls.js";
import { type Renewals } from "../lease/renewals.js";
import { known } from "../option-names.js";
import type { Method } from "../transport/transport.js";
import { WatchSession } from "../watch/session/resumable-session.js";
import type { RawClient, RawWatch } from "./raw-types.js";

export function rawClient(calls: Calls, renewals: Renewals): RawClient {
  return {
    kv: {
      ...unaries(calls, "kv", kvMethods),
      rangeStream: (request, options) => withJsonEach(calls.serverStream(streamMethods.rangeStream, request, options)),
    },
    lease: {
      ...unaries(calls, "lease", leaseMethods),
      keepAlive: (id, options = {}) => withJsonEach(keepAliveResponses(calls, renewals, id, options)),
      keepAliveOnce: async (id, options = {}) => withJson((await keepAliveOnce(calls, renewals, id, options)).response),
    },
    cluster: unaries(calls, "cluster", clusterMethods),
    maintenance: {
      ...unaries(calls, "maintenance", maintenanceMethods),
      snapshot: (request = {}, options) => calls.serverStream(streamMethods.snapshot, request, options),
    },
    auth: unaries(calls, "auth", authMethods),
    lock: unaries(calls, "lock", lockMethods),
    election: {
      ...unaries(calls, "election", electionMethods),
      observe: (request, options) => withJsonEach(calls.serverStream(streamMethods.observe, request, options)),
    },
    health: {
      ...unaries(calls, "health", healthMethods),
      watch: (request = { service: "" }, options) => calls.serverStream(streamMethods.healthWatch, request, options),
    },
    times: unaries(calls, "times", timesMethods),
    trust: unaries(calls, "trust", trustMethods),
    backup: unaries(calls, "backup", backupMethods),
    clients: unaries(calls, "clients", clientsMethods),
    space: unaries(calls, "space", spaceMethods),
    move: unaries(calls, "move", moveMethods),
    watch: (request, options = {}) => {
      known.rawWatch.check(options);
      const create = WatchCreateRequest.fromPartial(request);
      checkFields(request, create, "raw.watch");
      return new SessionWatch(
        new WatchSession(calls, create, {
          ...options,
          stream: "own",
          deliver: "everything",
        }),
      );
    },
  };
}

/** Throws a TypeError for a field of a request, at any depth, that the protobuf encoder would drop. `parsed` has only the known fields. */
function checkFields(given: unknown, parsed: unknown, called: string): void {
  if (typeof given !== "object" || given === null || typeof parsed !== "object" || parsed === null || isBytes(given))
    return;
  const names = Array.isArray(parsed) ? [] : Object.keys(parsed);
  for (const [name, value] of Object.entries(given)) {
    if (names.includes(name) || Array.isArray(given)) checkFields(value, Reflect.get(parsed, name), called);
    else new OptionNames(`the request of ${called}()`, names).check({ [name]: value });
  }
}

type Unaries<T> = {
  readonly [K in keyof T]: T[K] extends Method<infer Req, infer Res>
    ? (request: DeepPartial<Req>, options?: CallOptions) => Promise<Res>
    : never;
};

function unaries<T extends Readonly<Record<string, object>>>(calls: Calls, service: string, methods: T): Unaries<T> {
  const entries = Object.entries(methods).map(([name, made]) => {
    const method = { ...(made as Method<unknown, object>), called: `raw.${service}.${name}` };
    const call = async (request: never, options?: CallOptions) => {
      checkFields(request, method.fromPartial(request ?? {}), method.called);
      return withJson(await calls.unary(method, request, options));
    };
    return [name, call];
  });
  // `Object.fromEntries` loses the per-method types, so cast to the mapped type.
  return Object.fromEntries(entries) as Unaries<T>;
}

/** Adds `toJSON` to each message of a stream. */
async function* withJsonEach<T extends object>(messages: AsyncIterable<T>): AsyncGenerator<T> {
  for await (const message of messages) yield withJson(message);
}

class SessionWatch implements RawWatch {
  private readonly session: WatchSession;

  constructor(session: WatchSession) {
    this.session = session;
  }

  [Symbol.asyncIterator](): AsyncIterator<WatchResponse> {
    return withJsonEach(this.session.buffer);
  }

  requestProgress(): void {
    this.session.requestProgress();
  }

  async close(): Promise<void> {
    await this.session.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
