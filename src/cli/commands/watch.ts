/** `watch`: prints the events on a key or range, and optionally runs a command for each event. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import type { WatchCreateRequest, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import type { Decoding } from "../../admin/values/decode-for-display.js";
import { byteText, goQuote, InputError } from "../../base/go/go-formats.js";
import { exactEnvironment } from "../../base/raw-arguments.js";
import type { RawWatch } from "../../client/index.js";
import { BaseCommand, type Call } from "../base-command.js";
import { keyRange } from "../command-line/argument-checks.js";
import { type CommandLine, parseCommandLine } from "../command-line/etcdctl-grammar.js";
import { atFlag, type FlagValues, flagValues, integer } from "../command-line/flags.js";
import { splitWords } from "../command-line/split-etcdctl-words.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { type CommandMode, WatchCommand } from "../keys/watch-command.js";
import { decodeFlags, decodeText, pairView, parseDecoding } from "../output/decode-flag.js";
import { noDeadline } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";
import { standardInput, writeError, writeOut } from "../terminal/streams.js";

/** The flags allowed in a line of `watch -i`. */
const watchLineFlags = {
  at: atFlag,
  "prev-kv": Flags.boolean({ summary: "include the previous key-value pair" }),
  prefix: Flags.boolean({ summary: "watch all keys with this prefix" }),
  "progress-notify": Flags.boolean({ summary: "request periodic progress notifications while idle" }),
  rev: integer({ summary: "first revision to report; 0 reports only new events" }),
};

export const watchFlags = {
  interactive: Flags.boolean({ summary: "read requests from stdin", char: "i" }),
  ...decodeFlags,
  ...watchLineFlags,
};

export default class Watch extends BaseCommand<typeof Watch> {
  static override summary = "Watches events stream on keys or prefixes";
  static override description =
    "Watches events stream on keys or prefixes.\n\n" +
    "A command after -- runs for every event, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY,\n" +
    "ETCD_WATCH_VALUE, ETCD_WATCH_KEY_BASE64 and ETCD_WATCH_VALUE_BASE64 in its environment. The watch ends if it fails.\n" +
    "To reload a program, add --run-at-start, --coalesce and --keep-going. A run at the start or with --coalesce gets only\n" +
    "ETCD_WATCH_REVISION.\n\n" +
    "On a terminal, shows each event's time, revision and change. --prev-kv adds a line diff of the value.\n" +
    `Use -w simple for the same output as in a pipe.\n\n${decodeText}`;
  static override usage = "watch [options] [key] [range_end] [-- command [arguments...]]";
  static override category = "keyValue";
  static override isDestructive = false;
  static override examples = [
    "litectl watch foo",
    "litectl watch --prefix /config/ --rev 10",
    "litectl watch foo -- env",
    "litectl watch --prefix /config/ --run-at-start --coalesce --keep-going -- ./reload.sh",
  ];
  static override args = { key: Args.string(), range_end: Args.string() };
  static override flags = {
    ...watchFlags,
    coalesce: Flags.boolean({ summary: "run the command once per revision, and once for all changes during a run" }),
    "keep-going": Flags.boolean({ summary: "keep watching if the command fails" }),
    "run-at-start": Flags.boolean({ summary: "also run the command when the watch has started" }),
  };

  protected async execute({ flags, ...line }: Call<typeof Watch>): Promise<void> {
    const env = watchEnvironment(exactEnvironment());
    const decoding = parseDecoding(flags.decode);
    const hasCommand = !flags.interactive && line.argsBeforeDashes !== undefined;
    if (!hasCommand && (flags.coalesce || flags["keep-going"] || flags["run-at-start"]))
      throw badArguments(
        "--run-at-start, --coalesce and --keep-going need a command after --, and cannot be used with -i",
      );
    if (flags.interactive) return this.interactive(env, decoding, flags);
    const order = parseWatchSpec(line, flags, env);
    const resolveRevision = await this.revisionResolver({ revision: flags.rev, at: flags.at });
    await using session = await this.connect("watch");
    const resolved = flags.at === "" ? order : startingAfter(order, await resolveRevision(session));
    const watch = new PrintedWatch(session, resolved, await eventPrinter(session, decoding), flags);
    await watch.run();
    throw new Failure(ExitCode.Interrupted, "watch is canceled by the server", { cause: new Error(watch.reason) });
  }

  /**
   * Runs `watch -i`. Each input line can start a watch, and all watches run concurrently until the input ends. An `--at` on the command
   * line applies to every input line that has no `--at` or `--rev` of its own.
   */
  private async interactive(
    env: WatchEnvironment,
    decoding: Decoding | undefined,
    flags: LineFlags & CommandMode,
  ): Promise<never> {
    const defaultResolver = this.given.has("at")
      ? await this.revisionResolver({ revision: flags.rev, at: flags.at })
      : undefined;
    await using session = await this.connect("watch");
    const print = await eventPrinter(session, decoding);
    const watches: PrintedWatch[] = [];
    return await new Promise<never>((_, reject) => {
      const begin = async (order: WatchSpec, at: string): Promise<void> => {
        const revision = order.request.startRevision;
        const resolveRevision =
          at === "" ? (revision === 0n ? defaultResolver : undefined) : await this.revisionResolver({ revision, at });
        const watch = new PrintedWatch(
          session,
          resolveRevision ? startingAfter(order, await resolveRevision(session)) : order,
          print,
          flags,
        );
        watches.push(watch);
        watch.run().catch(reject);
      };
      readLines(env, begin, watches).catch(reject);
    });
  }
}

function startingAfter(order: WatchSpec, revision: bigint): WatchSpec {
  return { ...order, request: { ...order.request, startRevision: revision + 1n } };
}

/** Reads watch requests from stdin. Never returns: throws Failure at the end of input. */
async function readLines(
  env: WatchEnvironment,
  begin: (order: WatchSpec, at: string) => Promise<void>,
  watches: readonly PrintedWatch[],
): Promise<never> {
  for (let text = await standardInput.line(); text !== undefined; text = await standardInput.line()) {
    const line = await parseWatchLine(byteText(text), env);
    if (line.kind === "watch") await begin(line.order, line.at ?? "");
    else if (line.kind === "wrong") await writeError(line.message);
    else for (const watch of watches) watch.requestProgress();
  }
  throw new Failure(ExitCode.InvalidInput, "error reading watch request line: EOF");
}

type EventPrinter = (response: WatchResponse, watch: Pick<PrintedWatch, "order" | "beganAt">) => Promise<void>;

/** Returns the function that prints events, either in etcdctl's format or in the human-readable one. */
async function eventPrinter(session: Session, decoding: Decoding | undefined): Promise<EventPrinter> {
  const view = await pairView(session, decoding);
  if (session.isHumanReadable) {
    const { fetchEventTimestamps, writeEvents } = await import("../output/change-lines.js");
    return async ({ events }, { order, beganAt }) => {
      const from = { ...order.request, beganAt, options: session.deadline() };
      const timestamps = await fetchEventTimestamps(session.client, events, from);
      await writeEvents(
        session,
        view,
        events.map((event, at) => [event, timestamps[at] ?? {}] as const),
      );
    };
  }
  const shown = (pair: KeyValue | undefined): KeyValue | undefined => pair && view(pair);
  return (response) => {
    const events = response.events.map((event) => ({ ...event, kv: shown(event.kv), prevKv: shown(event.prevKv) }));
    return session.print({ kind: "watch", response: { ...response, events } });
  };
}

/** A watch whose events are printed. */
class PrintedWatch {
  private readonly session: Session;
  readonly order: WatchSpec;
  /** The store's revision when the watch was created. Events with a higher revision are live rather than replayed from history. */
  beganAt = 0n;
  private readonly print: EventPrinter;
  private watch: RawWatch;
  private readonly coalesces: boolean;
  /** Whether the watch was started again, because the changes that it needed were compacted. */
  private hasSkipped = false;
  private readonly command: WatchCommand | undefined;
  /** Why the server canceled the watch. */
  reason = "";
  /** Number of progress requests that still need a response. The requests are sent one at a time. */
  private pendingProgress = 0;
  private isCreated = false;

  constructor(session: Session, order: WatchSpec, print: EventPrinter, mode: CommandMode) {
    this.command = order.command.length === 0 ? undefined : new WatchCommand(order.command, mode);
    this.session = session;
    this.order = order;
    this.print = print;
    this.coalesces = mode.coalesce;
    this.watch = this.open(order.request.startRevision);
  }

  private open(startRevision: bigint): RawWatch {
    return this.session.raw.watch({ ...this.order.request, startRevision }, { ...noDeadline, requireLeader: true });
  }

  requestProgress(): void {
    this.pendingProgress++;
    if (this.isCreated && this.pendingProgress === 1) this.watch.requestProgress();
  }

  /** Prints responses until the server cancels the watch. */
  async run(): Promise<void> {
    while (await Promise.race([this.read(), ...(this.command ? [this.command.failure] : [])])) {
      await writeError("some changes are not shown, because they were compacted");
      [this.watch, this.hasSkipped] = [this.open(0n), true];
    }
    await this.command?.drained();
  }

  /** Resolves with true if the watch should start again. A coalesced command needs no history. */
  private async read(): Promise<boolean> {
    for await (const response of this.watch) {
      if (response.compactRevision !== 0n && this.coalesces) return true;
      if (response.canceled) await this.onCanceled(response);
      else if (response.events.length > 0) await this.onEvents(response);
      else if (response.created) await this.created(response);
      else await this.onProgress(response);
    }
    return false;
  }

  private async created({ header }: WatchResponse): Promise<void> {
    this.isCreated = true;
    this.beganAt = header?.revision ?? 0n;
    if (this.pendingProgress > 0) this.watch.requestProgress();
    await this.command?.onStart(this.beganAt, this.hasSkipped);
  }

  private async onEvents(response: WatchResponse): Promise<void> {
    await this.print(response, this);
    await this.command?.onEvents(response);
  }

  /**
   * Prints a progress notification if the user requested one. Ignores the responses to the progress requests that the client sends by
   * itself while catching up.
   */
  private async onProgress(response: WatchResponse): Promise<void> {
    if (!this.order.request.progressNotify && this.pendingProgress === 0) return;
    this.pendingProgress = Math.max(0, this.pendingProgress - 1);
    if (this.pendingProgress > 0) this.watch.requestProgress();
    await writeOut(`progress notify: ${response.header?.revision ?? 0n}\n`);
    await this.session.print({ kind: "watch", response });
  }

  private async onCanceled(response: WatchResponse): Promise<void> {
    this.reason = cancelReason(response);
    await writeError(`watch was canceled (${this.reason})`);
    // etcdctl prints an empty response for a watch that is rejected at creation.
    await this.session.print({ kind: "watch", response: response.created ? rejectedResponse : response });
  }
}

const rejectedResponse: WatchResponse = {
  header: undefined,
  watchId: 0n,
  created: false,
  canceled: true,
  compactRevision: 0n,
  cancelReason: "",
  fragment: false,
  events: [],
};

function cancelReason({ compactRevision, cancelReason: reason }: WatchResponse): string {
  if (compactRevision !== 0n) return status.Compacted.message;
  return reason === "" ? status.FutureRev.message : reason;
}

/** The values of `ETCDCTL_WATCH_KEY` and `ETCDCTL_WATCH_RANGE_END`. An unset variable is an empty string. */
interface WatchEnvironment {
  readonly key: string;
  readonly rangeEnd: string;
}

/** A watch request, and the command to run for every event. `command` is empty if there is no command. */
interface WatchSpec {
  readonly request: Pick<WatchCreateRequest, "key" | "rangeEnd" | "startRevision" | "prevKv" | "progressNotify">;
  readonly command: readonly string[];
}

type DashedArguments = Pick<CommandLine, "args" | "argsBeforeDashes">;

/** Reads the watch environment variables. Throws Failure (exit code 128) for a range end without a key. */
export function watchEnvironment(env: Readonly<Record<string, string | undefined>>): WatchEnvironment {
  const key = env["ETCDCTL_WATCH_KEY"] ?? "";
  const rangeEnd = env["ETCDCTL_WATCH_RANGE_END"] ?? "";
  if (key !== "" || rangeEnd === "") return { key, rangeEnd };
  throw badArguments(`ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=${goQuote(rangeEnd)}`);
}

type LineFlags = FlagValues<typeof watchLineFlags>;

/** Parses the command line of a non-interactive watch. Throws Failure (exit code 128) if the arguments are invalid. */
export function parseWatchSpec(line: DashedArguments, flags: LineFlags, env: WatchEnvironment): WatchSpec {
  const { keys, command } = keysAndCommand(line, env);
  if (keys.length === 0) throw badArguments("bad number of arguments");
  const request = createRequest(keys, flags);
  if (request === undefined) throw badArguments(rangeAndPrefixMessage);
  return { request, command };
}

const rangeAndPrefixMessage = "`range_end` and `--prefix` are mutually exclusive";

function keysAndCommand({ args, argsBeforeDashes }: DashedArguments, env: WatchEnvironment) {
  const named = args.slice(0, argsBeforeDashes ?? args.length);
  const command = args.slice(named.length);
  if (argsBeforeDashes !== undefined && command.length === 0) {
    throw badArguments("bad number of arguments (found separator --, but no commands)");
  }
  if (named.length > 2)
    throw badArguments("bad number of arguments (give a key and a range end, and a command after --)");
  if (env.key === "") return { keys: named, command };
  if (named.length > 0) throw badArguments("bad number of arguments (found conflicting environment key)");
  return { keys: env.rangeEnd === "" ? [env.key] : [env.key, env.rangeEnd], command };
}

/** Builds the watch request. Returns undefined if a range end is combined with `--prefix`. */
function createRequest(keys: readonly string[], flags: LineFlags): WatchSpec["request"] | undefined {
  const [key = "", end] = keys;
  if (end !== undefined && flags.prefix) return undefined;
  return {
    ...keyRange({ key, end, prefix: flags.prefix }),
    startRevision: flags.rev,
    prevKv: flags["prev-kv"],
    progressNotify: flags["progress-notify"],
  };
}

/** One line of `watch -i`. */
type WatchLine =
  | { readonly kind: "watch"; readonly order: WatchSpec; readonly at?: string }
  | { readonly kind: "progress" }
  /** An invalid line. The message is printed to stderr and reading continues. */
  | { readonly kind: "wrong"; readonly message: string };

/** Parses a line of `watch -i`. Throws Failure (exit code 128) for errors that end the command. */
export async function parseWatchLine(line: string, env: WatchEnvironment): Promise<WatchLine> {
  const [name, ...words] = splitWords(line);
  if (name === undefined) return invalidLine(`Invalid command: ${line} (watch and progress supported)`);
  if (name === "progress") return { kind: "progress" };
  if (name !== "watch") return invalidLine(`Invalid command ${line} (only support watch)`);
  if (words.length === 0 && env.key === "") {
    return invalidLine(`Invalid command ${line} (command type or key is not provided)`);
  }
  const { flags, ...rest } = await watchWords(words);
  const { keys, command } = keysAndCommand(rest, env);
  if (keys.length === 0) {
    if (command.length === 0) throw badArguments("bad number of arguments");
    return invalidLine(`Invalid command ${line} (bad number of arguments)`);
  }
  const request = createRequest(keys, flags);
  if (request === undefined) return invalidLine(`Invalid command ${line} (${rangeAndPrefixMessage})`);
  return { kind: "watch", order: { request, command }, ...(flags.at === "" ? {} : { at: flags.at }) };
}

function invalidLine(message: string): WatchLine {
  return { kind: "wrong", message };
}

async function watchWords(words: readonly string[]): Promise<DashedArguments & { readonly flags: LineFlags }> {
  try {
    const { args, argsBeforeDashes, given, wantsHelp } = await parseCommandLine(words, watchFlags);
    if (wantsHelp) throw new InputError("pflag: help requested");
    return { args, argsBeforeDashes, flags: flagValues(watchFlags, given) };
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw badArguments(error.message);
  }
}
