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
import { putsIn } from "./kv/txn-puts.js";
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

/** The hint for methods that have no `ttl` option. Silently ignoring `ttl` would store a key that never expires. */
const noTtl = { ttl: "grant a lease with keepAlive: false and pass it as { lease }" };

/**
 * Hints for fields of etcd's PutRequest that the SDK does not accept as options. Silently ignoring `ignoreLease` would remove the key's
 * lease, and ignoring `ignoreValue` would overwrite its value.
 */
const etcdPut = { ignoreLease: 'pass { lease: "keep" }', ignoreValue: "use bind()" };

const withTtl = "to set an expiry, pass { ttl } in seconds";
const withBinding = "to set an expiry, pass a lease as the second argument";
const withIfRevision = "for a conditional write, pass { ifRevision } or use txn()";
const withCompare = "for a conditional write, add a comparison such as cmp.absent(key) to the transaction's `if`";
const withTtlOnPut = "to set an expiry, pass { ttl } in seconds to op.put()";

const txnSpec = optionNames<TxnSpec<readonly Op[], readonly Op[]>>()("txn()", ["if", "then", "else"]);
const txnOptions = optionNames<CallOptions>()("txn()", call);

/** Option validators, by method. */
export const known = {
  call: optionNames<CallOptions>()("the call", call),
  get: optionNames<ReadOptions>()("get()", read),
  getMany: optionNames<ReadOptions>()("getMany()", read).strict(),
  list: optionNames<ListOptions>()("list()", [...read, "limit", "sort", "keysOnly", "modRevision", "createRevision"]),
  sort: optionNames<Sort>()("sort", ["by", "order"]),
  span: optionNames<Span>()("a revision range", ["min", "max"]),
  scan: optionNames<ScanOptions>()("scan()", [...read, "pageSize", "keysOnly"]),
  first: optionNames<EdgeOptions>()("first()", edge),
  last: optionNames<EdgeOptions>()("last()", edge),
  count: optionNames<ReadOptions>()("count()", read),
  put: optionNames<PutOptions>()("put()", put, etcdPut).forWrite({
    expiry: withTtl,
    condition: "for a conditional write, pass { ifAbsent: true } or { ifRevision }, or use txn()",
  }),
  tryPut: optionNames<PutOptions>()("tryPut()", put, etcdPut)
    .forWrite({ expiry: withTtl, condition: "pass { ifAbsent: true } or { ifRevision }, or use txn()" })
    .strict(),
  bind: optionNames<BindOptions>()("bind()", [...call, "ifRevision", "previous"], noTtl).forWrite({
    expiry: withBinding,
    condition: withIfRevision,
  }),
  delete: optionNames<DeleteOptions>()("delete()", [...call, "ifRevision", "previous"]).forWrite({
    condition: withIfRevision,
  }),
  update: optionNames<UpdateOptions>()("update()", [...bounds, "maxAttempts", "lease", "ttl"]).forWrite({
    expiry: withTtl,
    condition: "for a conditional write, return undefined from the callback to leave the key unchanged",
  }),
  increment: optionNames<IncrementOptions>()("increment()", [...bounds, "maxAttempts", "ttl"], {
    retry: "an increment is retried only if it was certainly not applied",
  })
    .forWrite({ expiry: withTtl, condition: "for a conditional write, use update()" })
    .strict(),
  watch: optionNames<WatchOptions>()("watch()", [...watch, "from"]),
  rawWatch: optionNames<RawWatchOptions>()("raw.watch()", [...call, "maxDisconnectedMs"]),
  follow: optionNames<FollowOptions>()("follow()", [...watch, "onCompacted", "pageSize"]),
  history: optionNames<HistoryOptions>()("history()", bounds),
  /**
   * The validators for a transaction that has no puts, or that already sets an expiry on a put. In these two cases, a misplaced expiry
   * option such as `ttl` is harmless. All other transactions use `txnWithoutExpiry`, which rejects the misplaced option.
   */
  txn: { spec: txnSpec.forWrite({ condition: withCompare }), options: txnOptions.forWrite({ condition: withCompare }) },
  txnWithoutExpiry: {
    spec: txnSpec.forWrite({ expiry: withTtlOnPut, condition: withCompare }),
    options: txnOptions.forWrite({ expiry: withTtlOnPut, condition: withCompare }),
  },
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
  opPut: optionNames<OpPutOptions>()("op.put()", ["lease", "ttl", "previous"], etcdPut).forWrite({
    expiry: withTtl,
    condition: withCompare,
  }),
  opBind: optionNames<Pick<OpPutOptions, "previous">>()("op.bind()", ["previous"], noTtl).forWrite({
    expiry: withBinding,
    condition: withCompare,
  }),
  opDelete: optionNames<OpDeleteOptions>()("op.delete()", ["previous"]).forWrite({ condition: withCompare }),
};

/** Returns the option validators that apply to this transaction. */
export function txnOptionNames(spec: TxnSpec<readonly Op[], readonly Op[]>): typeof known.txn {
  // The spec has not been validated yet, so `then` may be missing or misspelled.
  const puts = putsIn([spec.then ?? [], spec.else ?? []].flat());
  const hasExpiry = puts.some(({ options }) => options.ttl !== undefined || options.lease !== undefined);
  return puts.length === 0 || hasExpiry ? known.txn : known.txnWithoutExpiry;
}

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
    "resolveSrv",
    "keepAlive",
    "retry",
    "requestBytesMax",
    "responseBytesMax",
    "namespace",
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

/** The combined options of the methods that map to a single RPC: cluster, auth, lease, maintenance and raw calls. */
type PlainOptions = CallOptions &
  Last<Leases["grant"]> &
  Last<Leases["timeToLive"]> &
  Last<Cluster["members"]> &
  Last<Maintenance["hashKv"]> &
  Last<EtcdClient["compact"]> &
  SnapshotOptions;
export const knownPlainCallOptions = optionNames<PlainOptions>()("the call", [
  ...call,
  "id",
  "keepAlive",
  "keys",
  "consistency",
  "revision",
  "physical",
  "onProgress",
]);

/**
 * Drops the `lease` option if it equals the `lease` argument of `bind`. The two are equal when an application passes its `put` options to
 * `bind`.
 */
export function withoutLease<T extends object>(options: T, lease: unknown): T {
  return Reflect.get(Object(options), "lease") === lease ? { ...options, lease: undefined } : options;
}
