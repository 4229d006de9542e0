/** The `litecd/proto` entry point: etcd's and litecd's messages and services (one namespace per .proto file) and the error table. */
export * as auth from "./gen/etcd/auth.js";
export * as election from "./gen/etcd/election.js";
export * as health from "./gen/etcd/health.js";
export * as kv from "./gen/etcd/kv.js";
export * as lock from "./gen/etcd/lock.js";
export * as rpc from "./gen/etcd/rpc.js";
export * as backup from "./gen/litecd/backup.js";
export * as clients from "./gen/litecd/clients.js";
export * as move from "./gen/litecd/move.js";
export * as space from "./gen/litecd/space.js";
export * as times from "./gen/litecd/times.js";
export * as trust from "./gen/litecd/trust.js";
export { Code, type StatusName, status, type WireStatus, watchCancelReason } from "./status.js";
