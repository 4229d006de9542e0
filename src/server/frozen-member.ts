/**
 * Serves the API from a state that never changes, such as a snapshot's. It has the real handlers, but no Raft log and no listener: leases do
 * not expire, every write is refused, and the caller has the root role.
 */
import { setImmediate } from "node:timers/promises";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { encoded } from "../../proto/encoded.js";
import { Code, WireError } from "../../proto/status.js";
import { serverVersion } from "../base/versions.js";
import { systemClock as clock, systemRandom as random } from "../runtime/clock.js";
import { silentLogger as logger } from "../runtime/logger.js";
import { Encoded } from "../serving/grpc/handler-types.js";
import { createServices } from "./api/services.js";
import { defaultConfig } from "./config/parse.js";
import { methodTable } from "./grpc-methods.js";
import type { Replica } from "./replica/types.js";
import type { StateReader } from "./state/types.js";
import { WatchHub } from "./watch/hub.js";

/** Runs an RPC on encoded messages. Throws WireError, or StorageFailure if the state is damaged. */
export type FrozenCall = (
  path: string,
  requests: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
) => AsyncGenerator<Uint8Array>;

function refuse(): never {
  throw new WireError({ code: Code.FAILED_PRECONDITION, message: "a snapshot or backup can only be read" });
}

function refusing<Name extends string>(...methods: readonly Name[]): Record<Name, () => never> {
  return Object.fromEntries(methods.map((name) => [name, refuse])) as Record<Name, () => never>;
}

/** Takes over the reader. `onFailure` receives the errors that occur between calls, as when a watch reads a damaged row. */
export function serveFrozen(reader: StateReader, onFailure: (error: unknown) => void): FrozenCall {
  // The members, their alarms and the fence of a move belong to the cluster.
  const state = Object.assign(reader, { members: () => [], alarms: () => [], moved: () => undefined });
  const schedule = (work: () => void): void => void setImmediate().then(work).catch(onFailure);
  const { watchProgressNotifyIntervalMs: progressNotifyIntervalMs, maxRequestBytes, maxTxnOps } = defaultConfig();
  const methods = methodTable(
    createServices({
      replica: frozenReplica(state),
      hub: new WatchHub({ source: { state }, clock, random, schedule, progressNotifyIntervalMs }),
      limits: { requestBytesMax: maxRequestBytes, txnOpsMax: maxTxnOps, stopServingOnDefrag: false },
      tokens: refusing("assign", "identify"),
      passwords: refusing("hash", "matches", "close"),
      clock,
      logger,
    }),
  );
  return async function* (path, requests, signal) {
    const method = methods.get(path) ?? refuse();
    const context = { metadata: new Map(), signal, remote: "local", certificateName: "root" };
    const encode = (response: unknown): Uint8Array =>
      response instanceof Encoded
        ? Buffer.concat(response.produce())
        : encoded((writer) => method.response.encode(response, writer));
    const messages = (async function* () {
      for await (const request of requests) yield method.request.decode(new BinaryReader(request));
    })();
    if (method.kind === "unary") return yield encode(await method.handler((await messages.next()).value, context));
    const request = method.kind === "duplex" ? messages : (await messages.next()).value;
    for await (const response of method.handler(request as typeof messages, context)) yield encode(response);
  };
}

function frozenReplica(state: StateReader): Replica {
  const [id, index, done] = [1n, state.appliedIndex(), (): Promise<void> => Promise.resolve()];
  const status = { clusterId: id, memberId: id, leader: id, term: 1, committedIndex: index, appliedIndex: index };
  const timeToLive: Replica["leases"]["timeToLive"] = async (lease) => {
    const found = state.lease(lease);
    return found && { grantedSeconds: found.ttlSeconds, remainingSeconds: found.remainingSeconds || found.ttlSeconds };
  };
  const maintenance = refusing("defragment", "openSnapshot", "hashKv", "hashAll", "compactionFinished");
  return {
    ...refusing("propose", "proposeAsLeader"),
    state,
    status: () => ({ ...status, role: "leader", learner: false }),
    linearizableRead: done,
    leases: { timeToLive, ordered: () => [], ttlSecondsMin: 1, ...refusing("renew", "renewAtOnce", "nextId") },
    maintenance: { ...maintenance, commitState: done },
    members: refusing("add", "remove", "update", "promote", "transfer"),
    space: { quotaBytes: -1, delaysWrites: false, ...refusing("tryAdmit", "admit") },
    storageVersion: () => serverVersion,
  };
}
