/** The valid option names of each client method, for detecting unknown options. The compiler checks them against the option types. */
import { optionNames } from "../base/option-names.js";
import type { Cluster, Maintenance, SnapshotOptions } from "./admin/admin-types.js";
import type { CallOptions } from "./calls/options.js";
import type { EtcdClient } from "./client-types.js";
import type {
  BindOptions,
  DeleteOptions,
  EdgeOptions,
  IncrementOptions,
  ListOptions,
  PutOptions,
  ReadOptions,
  ScanOptions,
  Sort,
  Span,
  UpdateOptions,
} from "./kv/read-write-types.js";
import type { Op, OpDeleteOptions, OpGetOptions, OpPutOptions, TxnSpec } from "./kv/txn-types.js";
import type { Leases } from "./lease/types.js";
import type { ClientOptions, PasswordAuth, TokenAuth } from "./options.js";
import type { RawWatchOptions } from "./raw/raw-types.js";
import type { TlsOptions } from "./transport/transport.js";
import type { FollowOptions, HistoryOptions, WatchOptions } from "./watch/types.js";

type Last<Call extends (...given: never[]) => unknown> =
  Required<Parameters<Call>> extends [...unknown[], infer Options] ? NonNullable<Options> : never;

const bounds = ["signal", "timeoutMs", "target", "requireLeader", "metadata"] as const;
const call = [...bounds, "retry"] as const;
const read = [...call, "revision", "at", "minRevision", "consistency"] as const;
const edge = [...read, "by", "keysOnly"] as const;
const put = [...call, "lease", "ttl", "ifRevision", "ifAbsent", "previous"] as const;
const watch = [...call, "previous", "only", "progress", "highWaterMark", "overflow", "maxDisconnectedMs"] as const;

/** The hint for methods that have no `ttl` option. */
const noTtl = { ttl: "grant a lease with keepAlive: false and pass it as { lease }" };

/** Hints for fields of etcd's PutRequest that the SDK does not accept as options. */
const etcdPut = { ignoreLease: 'pass { lease: "keep" }', ignoreValue: "use bind()" };

/** Option validators, by method. */
export const known = {
  call: optionNames<CallOptions>()("the call", call),
  get: optionNames<ReadOptions>()("get()", read),
  getMany: optionNames<ReadOptions>()("getMany()", read),
  list: optionNames<ListOptions>()("list()", [...read, "limit", "sort", "keysOnly", "modRevision", "createRevision"]),
  sort: optionNames<Sort>()("sort", ["by", "order"]),
  span: optionNames<Span>()("a revision range", ["min", "max"]),
  scan: optionNames<ScanOptions>()("scan()", [...read, "pageSize", "keysOnly"]),
  first: optionNames<EdgeOptions>()("first()", edge),
  last: optionNames<EdgeOptions>()("last()", edge),
  count: optionNames<ReadOptions>()("count()", read),
  put: optionNames<PutOptions>()("put()", put, etcdPut),
  tryPut: optionNames<PutOptions>()("tryPut()", put, etcdPut),
  bind: optionNames<BindOptions>()("bind()", [...call, "ifRevision", "previous"], noTtl),
  delete: optionNames<DeleteOptions>()("delete()", [...call, "ifRevision", "previous"], {
    dryRun: "to see what it would delete, call count() or list()",
    limit: "it deletes every key in the range",
  }),
  update: optionNames<UpdateOptions>()("update()", [...bounds, "maxAttempts", "lease", "ttl"]),
  increment: optionNames<IncrementOptions>()("increment()", [...bounds, "maxAttempts", "ttl"], {
    retry: "an increment is retried only if it was certainly not applied",
  }),
  watch: optionNames<WatchOptions>()("watch()", [...watch, "from"]),
  rawWatch: optionNames<RawWatchOptions>()("raw.watch()", [...call, "maxDisconnectedMs"]),
  follow: optionNames<FollowOptions>()("follow()", [...watch, "onCompacted", "pageSize"]),
  status: optionNames<Last<EtcdClient["status"]>>()("status()", ["signal"]),
  history: optionNames<HistoryOptions>()("history()", bounds),
  txnSpec: optionNames<TxnSpec<readonly Op[], readonly Op[]>>()("txn()", ["if", "then", "else"]),
  opGet: optionNames<OpGetOptions>()(
    "op.get()",
    [
      "requireLeader",
      "metadata",
      "revision",
      "consistency",
      "limit",
      "sort",
      "keysOnly",
      "modRevision",
      "createRevision",
    ],
    { at: "pass revision: await client.revisionAt(time)" },
  ),
  opPut: optionNames<OpPutOptions>()("op.put()", ["lease", "ttl", "previous"], etcdPut),
  opBind: optionNames<Pick<OpPutOptions, "previous">>()("op.bind()", ["previous"], noTtl),
  opDelete: optionNames<OpDeleteOptions>()("op.delete()", ["previous"]),
};

/** Validators for the options of `createClient` and their nested objects. */
export const knownClientOptions = {
  client: optionNames<ClientOptions>()("createClient()", [
    "endpoints",
    "tls",
    "auth",
    "routing",
    "requireLeader",
    "timeoutMs",
    "connectTimeoutMs",
    "syncIntervalMs",
    "followMoves",
    "resolveSrv",
    "keepAlive",
    "retry",
    "requestBytesMax",
    "responseBytesMax",
    "namespace",
    "name",
    "clock",
    "transport",
    "interceptors",
    "log",
  ]),
  tls: optionNames<TlsOptions>()("tls", ["ca", "cert", "key", "serverName", "insecureSkipVerify", "reloadIntervalMs"]),
  auth: optionNames<PasswordAuth & TokenAuth>()("auth", ["username", "password", "token"]),
  keepAlive: optionNames<Exclude<NonNullable<ClientOptions["keepAlive"]>, false>>()("keepAlive", [
    "timeMs",
    "timeoutMs",
  ]),
  retry: optionNames<NonNullable<ClientOptions["retry"]>>()("retry", ["maxAttempts", "baseMs", "maxMs"]),
};

/** Validators for the methods that map to a single RPC, and have more options than {@link known.call}. */
export const knownPlainCalls: Readonly<Record<string, typeof known.call>> = {
  "leases.grant": optionNames<Last<Leases["grant"]>>()("", [...call, "id", "keepAlive"]),
  "leases.timeToLive": optionNames<Last<Leases["timeToLive"]>>()("", [...call, "keys"]),
  "cluster.members": optionNames<Last<Cluster["members"]>>()("", [...call, "consistency"]),
  "maintenance.hashKv": optionNames<Last<Maintenance["hashKv"]>>()("", [...call, "revision"]),
  "maintenance.snapshot": optionNames<SnapshotOptions>()("", [...call, "onProgress"]),
  compact: optionNames<Last<EtcdClient["compact"]>>()("", [...call, "physical"]),
};
