/** What a command works with once its arguments are right: a client, a printer, and the deadline of its calls. */
import { milliseconds } from "../../base/go.js";
import { loginBehind } from "../../base/token-passwords.js";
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
import { type Connection, openConnection } from "../../explore/connection/connection.js";
import type { NamedContext } from "../../explore/connection/contexts.js";
import { deadlineText, errorText } from "../../explore/error-text.js";
import { ExitCode, Failure } from "../../explore/failure.js";
import type { Web } from "../../explore/members/web-pages.js";
import type { ReachedCluster } from "../../explore/reached-cluster.js";
import type { FlagTable, FlagValue, FlagValues, GlobalValues } from "../command-line/flags.js";
import { valuesOf } from "../command-line/parse.js";
import type { ResultPrinter } from "../output/formats.js";
import type { Result } from "../output/results.js";
import { isAtTerminal, writeBytes, writeOut } from "../terminal/streams.js";
import { type Kept, kept } from "./kept-connections.js";
import { OutageNotice, personWith } from "./outage-notice.js";

export interface SessionFacts {
  readonly values: GlobalValues;
  /** Flags that the command line, the environment or the context gave. */
  readonly given: ReadonlyMap<string, FlagValue>;
  /** What says where the command goes, if no flag and no variable does. */
  readonly context?: NamedContext | undefined;
  readonly printer: ResultPrinter;
}

/** Long enough for an election among the servers, which must not end long work. */
const longDeadlineMs = 30_000;

/** Owns the client. A command opens it, and closes it at its end. */
export class Session implements AsyncDisposable, ReachedCluster {
  readonly printer: ResultPrinter;
  readonly values: GlobalValues;
  readonly context: NamedContext | undefined;
  private readonly connection: Connection;
  /** Keeps the client for the next command. */
  private readonly kept: Kept | undefined = kept();
  /** Flags that the command line, the environment or the context gave. */
  readonly given: ReadonlyMap<string, FlagValue>;
  /** What `--debug` prints. */
  private readonly log: Disposable | undefined;
  private opened: EtcdClient | undefined;
  private outage: OutageNotice | undefined;

  private constructor(facts: SessionFacts, connection: Connection, log: Disposable | undefined) {
    this.log = log;
    this.printer = facts.printer;
    this.values = facts.values;
    this.given = facts.given;
    this.context = facts.context;
    this.connection = connection;
  }

  /** Throws Failure if a flag, a file, DNS or the login stands against a connection. */
  static async open(facts: SessionFacts): Promise<Session> {
    const log = facts.values.debug ? (await import("./call-log.js")).logCalls() : undefined;
    const member = String(facts.given.get("member") ?? "");
    const open = async (): Promise<Connection> => {
      const connection = await openConnection(facts.values, facts.given, personWith(facts.context?.passwordCommand));
      if (member === "") return connection;
      const { connectionTo } = await import("../../explore/members/one-member.js");
      return connectionTo(member, connection, milliseconds(facts.values["command-timeout"]));
    };
    const place = { ...facts.values, member };
    try {
      return new Session(facts, await (kept()?.connection(place, open) ?? open()), log);
    } catch (error) {
      log?.[Symbol.dispose]();
      throw error;
    }
  }

  /** Throws Failure (2) if there is no endpoint to talk to. */
  get client(): EtcdClient {
    const { endpoints, options, address } = this.connection;
    if (endpoints.length === 0) throw new Failure(ExitCode.BadConnection, "etcdclient: no available endpoints");
    const create = (): EtcdClient => createClient({ ...options, endpoints: endpoints.map(address) });
    if (this.opened === undefined) {
      this.opened = this.kept?.client(this.connection, create) ?? create();
      this.outage = new OutageNotice(this.opened);
    }
    return this.opened;
  }

  /** A new client that logs in at this endpoint only, for the caller to close; undefined without a password. */
  loginAt(endpoint: string): EtcdClient | undefined {
    const { options, address } = this.connection;
    const auth = options.auth !== undefined && "token" in options.auth ? loginBehind(options.auth.token) : undefined;
    return auth && createClient({ ...options, auth, endpoints: [address(endpoint)] });
  }

  /** The client with values as bytes. */
  get store(): Kv<Uint8Array> {
    return this.client.as(bytes);
  }

  /** The RPCs on etcd's own messages. */
  get raw(): RawClient {
    return this.client.raw;
  }

  /** Values of the flags that a group hands down to its commands, such as `--cluster`. */
  inherited<Table extends FlagTable>(table: Table): FlagValues<Table> {
    return valuesOf(table, this.given);
  }

  /** Whether a context says where this goes, and nothing else does. */
  get isNamed(): boolean {
    return this.values.endpoints === this.context?.endpoints && this.values["discovery-srv"] === "";
  }

  get name(): string | undefined {
    return this.context?.name;
  }

  /** The name of `--user`; empty without one. */
  get user(): string {
    return this.values.user.split(":")[0] ?? "";
  }

  /** Endpoints as they were written. */
  get endpoints(): readonly string[] {
    return this.connection.endpoints;
  }

  /** A fresh `--command-timeout`, running from now. */
  deadline(): CallOptions & { readonly timeoutMs: number } {
    return { timeoutMs: milliseconds(this.values["command-timeout"]) };
  }

  /** For each of the many calls of long work: `--command-timeout` if the user chose one, and otherwise more than its default. */
  longDeadline(): CallOptions {
    return this.isDeadlineGiven ? this.deadline() : { timeoutMs: longDeadlineMs };
  }

  /** One `--command-timeout` for several calls: each call of the result gives what is left of it. */
  remaining(): () => CallOptions {
    const endMs = performance.now() + milliseconds(this.values["command-timeout"]);
    return () => ({ timeoutMs: Math.max(0, endMs - performance.now()) });
  }

  /**
   * Waits for any answer, but no longer than `--dial-timeout`. For commands whose calls have no deadline. Throws what the client found
   * out about endpoints that do not answer.
   */
  async reach(): Promise<void> {
    const request = { key: Uint8Array.of(0), serializable: true, countOnly: true };
    try {
      await this.raw.kv.range(request, { timeoutMs: milliseconds(this.values["dial-timeout"]) });
    } catch (error) {
      // A refusal is an answer, too: the command's own requests show what the user may do.
      if (this.isDeadline(error)) throw error;
    }
  }

  /** Where the HTTP pages of an endpoint are, and with which certificates. */
  web(endpoint: string): Web {
    return { url: this.connection.address(endpoint), tls: this.connection.options.tls ?? {} };
  }

  /** True if the user chose the deadline. */
  get isDeadlineGiven(): boolean {
    return this.given.has("command-timeout");
  }

  /** True if a person reads the results: a terminal, for which no format was asked for. Everybody else gets etcdctl's bytes. */
  get isForPerson(): boolean {
    return isAtTerminal() && !this.given.has("write-out");
  }

  /** Aims a call at one endpoint, in the user's spelling. */
  at(endpoint: string, options: CallOptions): CallOptions {
    return { ...options, target: { endpoint: this.connection.address(endpoint) } };
  }

  /** A call's failure under another exit code or in other words. */
  failure(error: unknown, exitCode: number, words: (text: string) => string = String): Failure {
    return error instanceof Failure ? error : new Failure(exitCode, words(errorText(error)), { cause: error });
  }

  /** True for the server's error of this name. */
  isError(error: unknown, code: EtcdErrorCode): boolean {
    return isEtcdError(error, code);
  }

  /** True if the deadline has passed. The request may still take effect. */
  isDeadline(error: unknown): boolean {
    return errorText(error) === deadlineText;
  }

  async print(result: Result): Promise<void> {
    const printed = this.printer.print(result);
    await (typeof printed !== "string" && this.printer.format === "protobuf" ? writeBytes(printed) : writeOut(printed));
  }

  /** Says nothing more beside what the command itself writes, as when it draws the whole screen. */
  hush(): void {
    this.outage?.[Symbol.dispose]();
  }

  async close(): Promise<void> {
    this.hush();
    if (this.kept === undefined) await this.opened?.close();
    this.log?.[Symbol.dispose]();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
