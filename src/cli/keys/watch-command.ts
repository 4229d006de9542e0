/** Runs the command of `watch -- CMD`. */

import type { Event } from "../../../proto/gen/etcd/kv.js";
import type { WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { errorCode } from "../../base/error-values.js";
import { goQuote } from "../../base/go/go-formats.js";
import { exactEnvironment } from "../../base/raw-arguments.js";
import { ExitCode, quietFailure } from "../failure.js";
import { runCommand } from "../terminal/run-command.js";
import { writeError } from "../terminal/streams.js";

export type CommandMode = Readonly<Record<"coalesce" | "keep-going" | "run-at-start", boolean>>;

type Variables = Readonly<Record<string, string>>;

export class WatchCommand {
  /** Rejects if a run in the background ends the watch. */
  readonly failure: Promise<never>;
  private readonly command: readonly string[];
  private readonly mode: CommandMode;
  private fail: (error: unknown) => void = () => {};
  /** With `coalesce`: the latest change that no run has seen, and the runs in the background. */
  private pending: Variables | undefined;
  private running: Promise<void> | undefined;

  constructor(command: readonly string[], mode: CommandMode) {
    this.command = command;
    this.mode = mode;
    this.failure = new Promise((_, reject) => (this.fail = reject));
  }

  /** Called once the watch exists, so that the command misses no change. */
  async onStart(revision: bigint, hasMissedChanges: boolean): Promise<void> {
    if (hasMissedChanges || this.mode["run-at-start"]) await this.request({ ETCD_WATCH_REVISION: String(revision) });
  }

  /** Throws Failure (exit code 1) if the command fails. */
  async onEvents({ header, events }: WatchResponse): Promise<void> {
    const revision = header?.revision ?? 0n;
    // A response has whole revisions.
    for (const event of this.mode.coalesce ? events.slice(-1) : events)
      await this.request(toVariables(event, revision, this.mode));
  }

  /** Resolves when no run is in the background. */
  async drained(): Promise<void> {
    await Promise.race([this.failure, this.running]);
  }

  private async request(variables: Variables): Promise<void> {
    if (!this.mode.coalesce) return await this.run(variables);
    this.pending = variables;
    this.running ??= this.runPending().catch(this.fail);
  }

  private async runPending(): Promise<void> {
    for (let variables = this.pending; variables !== undefined; variables = this.pending) {
      this.pending = undefined;
      await this.run(variables);
    }
    this.running = undefined;
  }

  private async run(variables: Variables): Promise<void> {
    const ending = await runCommand(this.command, { ...exactEnvironment(), ...variables }).catch((error: unknown) => {
      if (errorCode(error) !== "E2BIG") throw error;
      const value = `the value of ${variables["ETCD_WATCH_KEY"]}`;
      return { kind: "failed", text: `${value} is too large for the environment: use --coalesce` } as const;
    });
    if (ending.kind === "success") return;
    await writeError(`command [${this.command.map((word) => goQuote(word)).join(" ")}] error (${ending.text})`);
    if (!this.mode["keep-going"] || ending.kind === "notStarted") throw quietFailure(ExitCode.Error);
  }
}

function toVariables({ type, kv }: Event, revision: bigint, { coalesce }: CommandMode): Variables {
  // One event would mislead a command that stands for several, and a large value does not fit in the environment.
  if (coalesce) return { ETCD_WATCH_REVISION: String(revision) };
  const { key = new Uint8Array(), value = new Uint8Array() } = kv ?? {};
  return {
    ETCD_WATCH_REVISION: String(revision),
    ETCD_WATCH_EVENT_TYPE: type === 0 ? '"PUT"' : '"DELETE"',
    ETCD_WATCH_KEY: goQuote(key),
    ETCD_WATCH_VALUE: goQuote(value),
    ETCD_WATCH_KEY_BASE64: Buffer.from(key).toString("base64"),
    ETCD_WATCH_VALUE_BASE64: Buffer.from(value).toString("base64"),
  };
}
