/** `wait`: blocks until a key exists, is deleted, changes or has a given value. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { after, timerMsMax } from "../../base/async/timers.js";
import { byteTextToBytes, formatDuration, goQuote, milliseconds } from "../../base/go/go-formats.js";
import type { Delta, KeyValue, Snapshot } from "../../client/index.js";
import { BaseCommand, type Call } from "../base-command.js";
import { duration } from "../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { hexBytes } from "../output/etcdctl-text.js";
import type { Session } from "../session/session.js";
import { humanSeconds, ProgressLine } from "../terminal/progress-line.js";
import { keyOnTerminal } from "../terminal/streams.js";

export default class Wait extends BaseCommand<typeof Wait> {
  static override summary = "Waits until a key exists, is deleted, changes or has a given value";
  static override description =
    "Reads the key, then watches it, and exits as soon as the condition holds, even briefly. Prints the key and its value\n" +
    "like 'get', or nothing for a deleted key.\n" +
    "Keeps waiting through server outages. The exit code is 0, or 124 if --timeout expires first.\n\n" +
    '-w json prints {key, condition, exists, revision, value, lease}. The condition held at "revision". "value" and "lease"\n' +
    'are omitted if absent. Binary data is printed as "key_base64" and "value_base64".';
  static override usage = "wait [options] <key> --for <condition>";
  static override category = "keyValue";
  static override isDestructive = false;
  static override examples = [
    "litectl wait service/ready --for exists --timeout 30s && ./start",
    "litectl wait jobs/42 --for value=done",
  ];
  static override args = { key: Args.string({ required: true }) };
  static override flags = {
    for: Flags.string({ summary: "exists, deleted, changed, or value=TEXT", default: "" }),
    timeout: duration({ summary: "maximum time to wait; 0s waits forever", days: true }),
  };

  protected async execute({ args, flags: { for: condition, timeout } }: Call<typeof Wait>): Promise<void> {
    const [key] = args;
    if (key === undefined || key === "" || args.length !== 1) throw badArguments("'wait' takes one argument: the key");
    const wanted = parseCondition(condition);
    if (timeout < 0n || milliseconds(timeout) > timerMsMax) {
      throw badArguments("--timeout must be between 0s and 596h (0s waits forever)");
    }
    await using session = await this.connect("report");
    await waitFor(session, byteTextToBytes(key), { wanted, timeoutNs: timeout });
  }
}

/** Parses the value of `--for`. Throws Failure (exit code 128) if it is invalid. */
function parseCondition(words: string): Condition {
  const [, value] = /^value=(.*)$/s.exec(words) ?? [];
  if (value !== undefined) return { kind: "value", value: byteTextToBytes(value) };
  const kind = (["exists", "deleted", "changed"] as const).find((known) => known === words);
  if (kind === undefined) throw badArguments("--for must be exists, deleted, changed, or value=TEXT");
  return { kind };
}

/** The condition to wait for. */
export type Condition =
  | { readonly kind: "exists" | "deleted" | "changed" }
  | { readonly kind: "value"; readonly value: Uint8Array };

type Pair = KeyValue<Uint8Array>;

/** The state of the key at one revision. `pair` is undefined if the key did not exist. */
interface KeyState {
  readonly revision: bigint;
  readonly pair: Pair | undefined;
  /** True if the key may have changed since the first read. */
  readonly isChanged: boolean;
}

interface WaitOptions {
  readonly wanted: Condition;
  /** Maximum wait. 0n means no timeout. */
  readonly timeoutNs: bigint;
}

/** Prints the key once the condition holds. Throws Failure (exit code 124) on timeout. */
export async function waitFor(session: Session, key: Uint8Array, { wanted, timeoutNs }: WaitOptions): Promise<void> {
  const startedMs = performance.now();
  const timeoutController = new AbortController();
  const timer = timeoutNs === 0n ? undefined : after(milliseconds(timeoutNs), () => timeoutController.abort());
  const progressText = (): string => {
    return `waiting for ${goQuote(key)}: ${humanSeconds((performance.now() - startedMs) / 1_000)}`;
  };
  let hasRead = false;
  try {
    await ProgressLine.during(progressText, async () => {
      for await (const state of keyStates(session, key, timeoutController.signal)) {
        hasRead = true;
        if (holds(wanted, state)) return await show(session, key, { wanted, state });
      }
      throw new Failure(ExitCode.Interrupted, "the watch ended unexpectedly");
    });
  } catch (error) {
    if (!timeoutController.signal.aborted) throw error;
    const problem = hasRead ? `${goQuote(key)} ${unmet[wanted.kind]}` : "no server responded";
    throw new Failure(ExitCode.TimedOut, `${problem} within ${formatDuration(timeoutNs)}`, { cause: error });
  } finally {
    timer?.cancel();
  }
}

const unmet: Readonly<Record<Condition["kind"], string>> = {
  exists: "was not created",
  deleted: "was not deleted",
  changed: "did not change",
  value: "was not set to the expected value",
};

/** Yields the current state of the key, and then its state after each change. */
async function* keyStates(session: Session, key: Uint8Array, signal: AbortSignal): AsyncGenerator<KeyState> {
  let first: KeyState | undefined;
  const following = session.store.follow(key, { ...session.deadline(), signal });
  for await (const update of following) {
    for (const { revision, pair } of statesInUpdate(update)) {
      const isChanged = first !== undefined && (update.kind === "delta" || mayDiffer(first.pair, pair));
      const state = { revision, pair, isChanged };
      first ??= state;
      yield state;
    }
  }
}

function statesInUpdate(update: Snapshot<Uint8Array> | Delta<Uint8Array>): readonly Omit<KeyState, "isChanged">[] {
  if (update.kind === "snapshot") return [{ revision: update.revision, pair: [...update.kvs.values()][0] }];
  return update.events.map((event) => {
    return event.type === "put"
      ? { revision: event.kv.modRevision, pair: event.kv }
      : { revision: event.modRevision, pair: undefined };
  });
}

/**
 * Whether a key may have changed between two reads, when the history between them has been compacted. A key that is absent in both reads
 * may have been created and deleted, so it counts as changed. A false positive is better than waiting for a change that has already
 * happened.
 */
function mayDiffer(before: Pair | undefined, now: Pair | undefined): boolean {
  return before === undefined || before.modRevision !== now?.modRevision;
}

function holds(wanted: Condition, { pair, isChanged }: KeyState): boolean {
  switch (wanted.kind) {
    case "exists":
      return pair !== undefined;
    case "deleted":
      return pair === undefined;
    case "changed":
      return isChanged;
    case "value":
      return pair !== undefined && Buffer.compare(pair.value, wanted.value) === 0;
  }
}

async function show(
  session: Session,
  key: Uint8Array,
  { wanted, state }: { readonly wanted: Condition; readonly state: KeyState },
): Promise<void> {
  const { revision, pair } = state;
  const shown = (part: Uint8Array): Uint8Array => (session.values.hex ? Buffer.from(hexBytes(part)) : part);
  const lineFeed = Buffer.from("\n");
  const lines = pair === undefined ? [] : [keyOnTerminal(shown(key)), lineFeed, shown(pair.value), lineFeed];
  const valueFields = pair === undefined ? {} : { value: pair.value, lease: pair.lease?.toString() };
  const data = { key, condition: wanted.kind, exists: pair !== undefined, revision, ...valueFields };
  await session.print({ kind: "report", text: Buffer.concat(lines), data });
}
