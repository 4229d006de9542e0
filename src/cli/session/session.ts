/** The session of a running command: its client, its printer and the deadlines of its calls. */

import type { ConnectedCluster } from "../../admin/connected-cluster.js";
import { type Connection, createClientFor, httpTarget, openConnection } from "../../admin/connection/connection.js";
import type { NamedContext } from "../../admin/connection/contexts.js";
import { deadlineText, errorText, markDialError } from "../../admin/error-text.js";
import type { HttpTarget } from "../../admin/members/http-pages.js";
import { milliseconds } from "../../base/go/go-formats.js";
import { type Login, loginForToken } from "../../base/token-passwords.js";
import {
  bytes,
  type CallOptions,
  createClient,
  type EtcdClient,
  type EtcdErrorCode,
  isEtcdError,
  type Kv,
  type RawClient,
} from "../../client/index.js";
import type { FlagValue, GlobalValues } from "../command-line/flags.js";
import { asFailure, ExitCode, Failure } from "../failure.js";
import type { ResultPrinter } from "../output/formats.js";
import type { Result } from "../output/results.js";
import { isAtTerminal } from "../terminal/streams.js";
import { createPrompter, OutageNotice } from "./outage-notice.js";
import { currentShellState, type ShellState } from "./shell-state.js";

export interface SessionConfig {
  readonly values: GlobalValues;
  /** Flags set on the command line, in the environment or by the context. */
  readonly given: ReadonlyMap<string, FlagValue>;
  /** The active context (a saved connection), if any. */
  readonly context?: NamedContext | undefined;
  readonly printer: ResultPrinter;
  /** The name in the server's list of clients. */
  readonly program?: string | undefined;
  /** Whether to raise the default of `--max-request-bytes`, so that the server decides whether a transaction is too large. */
  readonly sendsLargeRequests?: boolean;
  /** Replaces `--dial-timeout` for a new connection. `litectl shell` still reuses the one that it has. */
  readonly dialTimeout?: GlobalValues["dial-timeout"] | undefined;
}

/** The send limit with `sendsLargeRequests`. It exceeds the largest transaction that `revert` attempts. */
const largeRequestBytesMax = 32 * 2 ** 20;
/** Caches the results of `withLargeRequests`, because `litectl shell` keeps one client per connection object. */
const largeRequestConnections = new WeakMap<Connection, Connection>();

/** Returns a connection with the same login and a higher send limit. */
function withLargeRequests(connection: Connection): Connection {
  const options = { ...connection.options, requestBytesMax: largeRequestBytesMax };
  const large = largeRequestConnections.get(connection) ?? { ...connection, options };
  largeRequestConnections.set(connection, large);
  return large;
}

/**
 * Default timeout of each call in a long-running command. The timeout is longer than a leader election, so that an election does not abort
 * the command.
 */
const longDeadlineMs = 30_000;

/** Owns the client. A command opens a session and closes it when done. */
export class Session implements AsyncDisposable, ConnectedCluster {
  readonly printer: ResultPrinter;
  readonly values: GlobalValues;
  readonly context: NamedContext | undefined;
  private readonly connection: Connection;
  /** Set in `litectl shell`, which keeps the client open for the next command. */
  private shellState: ShellState | undefined = currentShellState();
  /** Closes the snapshot or the backup that the session reads. */
  private closeCopy: (() => void) | undefined;
  /** Flags set on the command line, in the environment or by the context. */
  readonly given: ReadonlyMap<string, FlagValue>;
  /** The `--debug` call log. */
  private readonly log: Disposable | undefined;
  private openedClient: EtcdClient | undefined;
  private outage: OutageNotice | undefined;

  private constructor(config: SessionConfig, connection: Connection, log: Disposable | undefined) {
    this.log = log;
    this.printer = config.printer;
    this.values = config.values;
    this.given = config.given;
    this.context = config.context;
    this.connection = connection;
  }

  /** Connects and logs in. Throws Failure for invalid flags or files, a failed DNS lookup or a failed login. */
  static async open(config: SessionConfig): Promise<Session> {
    const log = config.values.debug ? (await import("./call-log.js")).logCalls() : undefined;
    const member = String(config.given.get("member") ?? "");
    const open = async (): Promise<Connection> => {
      const connection = await openConnection(
        { ...config.values, "dial-timeout": config.dialTimeout ?? config.values["dial-timeout"] },
        config.given,
        createPrompter(config.context?.passwordCommand),
        config.program,
      );
      if (member === "") return connection;
      const { connectionTo } = await import("../../admin/members/find-member-endpoint.js");
      return connectionTo(member, connection, milliseconds(config.values["command-timeout"]));
    };
    const target = { ...config.values, member };
    try {
      const connection = await (currentShellState()?.connection(target, open) ?? open());
      const isLarge = config.sendsLargeRequests === true && !config.given.has("max-request-bytes");
      return new Session(config, isLarge ? withLargeRequests(connection) : connection, log);
    } catch (error) {
      log?.[Symbol.dispose]();
      throw error;
    }
  }

  /** Returns a session that reads a snapshot or a backup. It uses neither the context nor the credentials. */
  static ofCopy(config: SessionConfig, connection: Connection, close: () => void): Session {
    const values = { ...config.values, user: "", cert: "", "auth-jwt-token": "" };
    const session = new Session({ ...config, values, context: undefined }, connection, undefined);
    session.shellState = undefined;
    session.closeCopy = close;
    return session;
  }

  get isCopy(): boolean {
    return this.closeCopy !== undefined;
  }

  /** The client, created on first use. Throws Failure (exit code 2) if there are no endpoints. */
  get client(): EtcdClient {
    if (this.endpoints.length === 0) throw new Failure(ExitCode.BadConnection, "etcdclient: no available endpoints");
    if (this.openedClient === undefined) {
      this.openedClient = this.shellState?.client(this.connection, createClientFor) ?? createClientFor(this.connection);
      this.outage = new OutageNotice(this.openedClient);
    }
    return this.openedClient;
  }

  /**
   * Returns a new client that logs in at this endpoint only. Returns undefined if the session has no password. The caller must close the
   * client.
   */
  loginAt(endpoint: string): EtcdClient | undefined {
    const { options, address } = this.connection;
    const auth = this.login;
    return auth && createClient({ ...options, auth, endpoints: [address(endpoint)] });
  }

  /** The name and password with which the session logs in, if it has any. */
  get login(): Login | undefined {
    const { auth } = this.connection.options;
    return auth !== undefined && "token" in auth ? loginForToken(auth.token) : undefined;
  }

  /** A view of the client that reads and writes values as bytes. */
  get store(): Kv<Uint8Array> {
    return this.client.as(bytes);
  }

  /** The raw RPC client, which uses etcd's protobuf messages. */
  get raw(): RawClient {
    return this.client.raw;
  }

  /** True if the endpoints come from a context and no flag overrides them. */
  get isNamed(): boolean {
    return this.values.endpoints === this.context?.endpoints && this.values["discovery-srv"] === "";
  }

  get name(): string | undefined {
    return this.context?.name;
  }

  /** The user name from `--user`; empty if not set. */
  get user(): string {
    return this.values.user.split(":")[0] ?? "";
  }

  /** The endpoints as the user wrote them. */
  get endpoints(): readonly string[] {
    return this.connection.endpoints;
  }

  /** Returns call options whose timeout is the whole `--command-timeout`. */
  deadline(): CallOptions & { readonly timeoutMs: number } {
    return { timeoutMs: milliseconds(this.values["command-timeout"]) };
  }

  /** Returns call options for each call of a long-running command: `--command-timeout` if set, or else a longer default. */
  longDeadline(): CallOptions {
    return this.isDeadlineGiven ? this.deadline() : { timeoutMs: longDeadlineMs };
  }

  /**
   * Shares one `--command-timeout` between several calls. Returns a function that creates call options with the remaining time as the
   * timeout.
   */
  remaining(): () => CallOptions {
    const endMs = performance.now() + milliseconds(this.values["command-timeout"]);
    return () => ({ timeoutMs: Math.max(0, endMs - performance.now()) });
  }

  /**
   * Waits up to `--dial-timeout` for any response from a server. A command uses this method before it sends requests that have no deadline.
   * On timeout, throws the client's error, which has details about the endpoints.
   */
  async waitUntilReachable(): Promise<void> {
    const request = { key: Uint8Array.of(0), serializable: true, countOnly: true };
    try {
      await this.raw.kv.range(request, { timeoutMs: milliseconds(this.values["dial-timeout"]) });
    } catch (error) {
      // An error response also proves that the server is reachable. The command's own requests will report missing permissions.
      if (this.isDeadline(error)) throw markDialError(error);
    }
  }

  /** Returns the HTTP URL and TLS options of an endpoint. */
  web(endpoint: string): HttpTarget {
    return httpTarget(this.connection, endpoint);
  }

  /** True if `--command-timeout` is set explicitly. */
  get isDeadlineGiven(): boolean {
    return this.given.has("command-timeout");
  }

  /** True if stdout is a terminal and no output format was requested. If false, the output matches etcdctl's byte for byte. */
  get isHumanReadable(): boolean {
    return isAtTerminal() && !this.given.has("write-out");
  }

  /** Returns call options that send the call to one endpoint. `endpoint` is in the form that the user wrote. */
  at(endpoint: string, options: CallOptions): CallOptions {
    return { ...options, target: { endpoint: this.connection.address(endpoint) } };
  }

  /** Wraps a call's error in a Failure with this exit code, optionally rewording the message. A Failure is returned unchanged. */
  failure(error: unknown, exitCode: number, formatMessage: (text: string) => string = String): Failure {
    return asFailure(error) ?? new Failure(exitCode, formatMessage(errorText(error)), { cause: error });
  }

  /** True if `error` is an etcd error with this code. */
  isError(error: unknown, code: EtcdErrorCode): boolean {
    return isEtcdError(error, code);
  }

  /** True if `error` is a timeout. The request may still take effect. */
  isDeadline(error: unknown): boolean {
    return errorText(error) === deadlineText;
  }

  print(result: Result): Promise<void> {
    return this.printer.write(result);
  }

  /** Stops the outage notices, for example while the command draws a full-screen view. */
  muteNotices(): void {
    this.outage?.[Symbol.dispose]();
  }

  /** Runs a check on a new session, and returns the session. If the check fails, closes the session and rethrows the error. */
  async closeUnless(check: () => Promise<unknown>): Promise<this> {
    try {
      await check();
      return this;
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  async close(): Promise<void> {
    this.muteNotices();
    if (this.shellState === undefined) await this.openedClient?.close();
    this.closeCopy?.();
    this.log?.[Symbol.dispose]();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
