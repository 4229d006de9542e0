/**
 * Runs commands inside the process of `litectl shell`. Each command has its own signal handlers and stdin, and reuses the connections of
 * earlier commands.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter } from "node:events";
import { constants } from "node:os";
import type { Connection } from "../../admin/connection/connection.js";
import { type CommandProcess, setVirtualProcessLookup } from "../../base/command-process.js";
import type { EtcdClient } from "../../client/index.js";
import type { FlagValue, GlobalValues } from "../command-line/flags.js";
import { quietFailure } from "../failure.js";
import { type ShellState, setShellStateLookup } from "../session/shell-state.js";
import type { InputReader } from "../terminal/streams.js";

/** The context that the shell passes to every command. */
export interface ShellContext {
  readonly flags: ReadonlyMap<string, FlagValue>;
  readonly input: InputReader | undefined;
}

const currentCommand = new AsyncLocalStorage<RunningCommand>();

/** Connection cache, keyed by the connection settings, including the credentials. */
export class Connections {
  private readonly opened = new Map<string, Promise<Connection>>();
  private readonly clients = new Map<Connection, EtcdClient>();

  /** Returns the cached connection or opens it. A failed attempt is not cached. */
  async connection(values: GlobalValues, open: () => Promise<Connection>): Promise<Connection> {
    const { "write-out": _, "command-timeout": __, hex: ___, debug: ____, ...settings } = values;
    const key = JSON.stringify(settings, (_name, value: unknown) =>
      typeof value === "bigint" ? String(value) : value,
    );
    const opening = this.opened.get(key) ?? open();
    this.opened.set(key, opening);
    try {
      return await opening;
    } catch (error) {
      this.opened.delete(key);
      throw error;
    }
  }

  client(connection: Connection, create: (connection: Connection) => EtcdClient): EtcdClient {
    const client = this.clients.get(connection) ?? create(connection);
    this.clients.set(connection, client);
    return client;
  }

  /** Closes all clients, which cancels in-flight requests. The next command reconnects without prompting for a password again. */
  async closeClients(): Promise<void> {
    const clients = [...this.clients.values()];
    this.clients.clear();
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** A command that runs in the shell's process. */
export class RunningCommand implements CommandProcess, ShellState {
  readonly signals = new EventEmitter();
  readonly flags: ShellState["flags"];
  readonly input: InputReader | undefined;
  private readonly connections: Connections;
  private endedBy: NodeJS.Signals | undefined;
  private leave: (exitCode: number) => void = () => {};
  private readonly wasEnded = new Promise<number>((resolve) => {
    this.leave = resolve;
  });
  /** Resolves when the command has finished or was terminated by a signal. */
  ended: Promise<unknown> = this.wasEnded;

  constructor({ flags, input }: ShellContext, connections: Connections) {
    this.flags = flags;
    this.input = input;
    this.connections = connections;
  }

  get isOver(): boolean {
    return this.endedBy !== undefined;
  }

  /** Resolves with the exit code as soon as the command has finished or was terminated by a signal. */
  async run(work: () => Promise<number>): Promise<number> {
    const ended = Promise.race([this.runInContext(work), this.wasEnded]);
    this.ended = ended;
    const exitCode = await ended;
    // A failed or terminated command may have left gRPC streams open, so close the clients. A successful command closes its streams itself.
    if (exitCode !== 0) await this.connections.closeClients();
    return exitCode;
  }

  /** Runs `work` with this command as its async context. */
  runInContext<T>(work: () => Promise<T>): Promise<T> {
    setVirtualProcessLookup(() => currentCommand.getStore());
    setShellStateLookup(() => currentCommand.getStore());
    return currentCommand.run(this, work);
  }

  /**
   * Delivers a signal to the command. A command without a signal handler ends immediately. Otherwise, the handler cleans up and ends the
   * command.
   */
  signal(name: NodeJS.Signals): void {
    const isHandled = currentCommand.run(this, () => this.signals.emit(name, name));
    if (!isHandled) this.end(name);
  }

  readonly end = (name: NodeJS.Signals): void => {
    this.endedBy ??= name;
    this.leave(128 + constants.signals[name]);
  };

  readonly connection: ShellState["connection"] = async (values, open) => {
    this.throwIfEnded();
    const connection = await this.connections.connection(values, open);
    this.throwIfEnded();
    return connection;
  };

  readonly client: ShellState["client"] = (connection, create) => {
    this.throwIfEnded();
    return this.connections.client(connection, create);
  };

  /** Throws if the command was terminated, so that it sends no further requests. */
  private throwIfEnded(): void {
    if (this.endedBy !== undefined) throw quietFailure(128 + constants.signals[this.endedBy]);
  }
}
