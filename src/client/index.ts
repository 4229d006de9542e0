/**
 * The public API of the SDK.
 *
 * @module litecd
 */

// The declarations need Node's types, which TypeScript 6 loads only on request.
/// <reference types="node" preserve="true" />

export type {
  Alarm,
  AuthAdmin,
  AuthStatus,
  Cluster,
  Downgrade,
  Hash,
  HashKv,
  Maintenance,
  MemberInfo,
  MemberStatus,
  Permission,
  Role,
  RoleAdmin,
  SavedSnapshot,
  SnapshotDownload,
  SnapshotOptions,
  SnapshotProgress,
  User,
  UserAdmin,
  UserLogin,
} from "./admin/admin-types.js";
export type { ClusterInfo, EndpointInfo } from "./admin/cluster.js";
export type { ClientBundle } from "./bundle.js";
export { type Bytes, type Key, keyBytes } from "./bytes.js";
export type { CallOptions, Target } from "./calls/options.js";
export { createClient } from "./client.js";
export type { EtcdClient, Kv } from "./client-types.js";
export { bytes, type Codec, type JsonOptions, json, type StandardSchema, utf8 } from "./codecs.js";
export {
  type CallAttempt,
  type CallEnd,
  type CallFacts,
  type CallStart,
  type ConnectionMessage,
  type DiagnosticsChannel,
  type DiagnosticsMessages,
  type LeaderChange,
  type LeaseLost,
  observe,
  type TokenFetch,
  type WatchResume,
} from "./diagnostics.js";
export { optionsFromEnv } from "./env.js";
export {
  type ClientErrorCode,
  CompactedError,
  ConflictError,
  DecodeError,
  EtcdError,
  type EtcdErrorClasses,
  type EtcdErrorCode,
  HistoryReplacedError,
  isEtcdError,
  isHistoryGone,
  LeaseLostError,
  type LeaseLostReason,
  type Outcome,
  SlowConsumerError,
  SnapshotError,
  TimeUnknownError,
  UnsupportedError,
} from "./errors.js";
export { jsonReplacer, withJson } from "./json/json-form.js";
export { formatId } from "./kv/convert.js";
export type { Header, KeyValue, RevisionInput } from "./kv/key-value.js";
export type {
  BindOptions,
  DeleteOptions,
  DeleteResult,
  EdgeOptions,
  GetManyResult,
  IncrementOptions,
  ListOptions,
  PutOptions,
  PutResult,
  RangeResult,
  ReadOptions,
  Scan,
  ScanOptions,
  ScanPage,
  Sort,
  Span,
  TryPutOptions,
  TryPutResult,
  UpdateOptions,
} from "./kv/read-write-types.js";
export { cmp, op } from "./kv/txn.js";
export type {
  Compare,
  CompareBuilders,
  Comparison,
  Op,
  OpBuilders,
  OpDeleteOptions,
  OpGetOptions,
  OpKind,
  OpPutOptions,
  ResultsOf,
  TxnResult,
  TxnSpec,
} from "./kv/txn-types.js";
export { keepRegistered, type Registration, type RegistrationOptions } from "./lease/keep-registered.js";
export type { Binding, Lease, LeaseInfo, LeaseState, Leases } from "./lease/types.js";
export type {
  ClientOptions,
  MonotonicClock,
  PasswordAuth,
  Provider,
  RetryPolicy,
  Routing,
  TokenAuth,
} from "./options.js";
export type { KeyRange } from "./ranges.js";
export type {
  RawAuth,
  RawBackup,
  RawClient,
  RawClients,
  RawCluster,
  RawElection,
  RawHealth,
  RawKv,
  RawLease,
  RawLock,
  RawMaintenance,
  RawMove,
  RawSpace,
  RawTimes,
  RawTrust,
  RawUnaries,
  RawWatch,
  RawWatchOptions,
} from "./raw/raw-types.js";
export type { ClientState, StatusEvent } from "./status-events.js";
export { type DiscoverOptions, discover, type SrvRecord, type SrvResolver } from "./transport/endpoint-urls.js";
export {
  type Connection,
  type ConnectionEvent,
  type ConnectionSettings,
  type Duplex,
  type GrpcInterceptor,
  type LogEntry,
  type Method,
  type MethodFacts,
  type Pem,
  type TlsOptions,
  type Transport,
  TransportError,
  type WireCall,
} from "./transport/transport.js";
export type {
  Change,
  Delta,
  FollowOptions,
  HistoryOptions,
  Moment,
  Snapshot,
  Watch,
  WatchBatch,
  WatchEvent,
  WatchOptions,
  WatchState,
} from "./watch/types.js";
