/** Searches keys by name and by value, page by page at a single revision. */
import { createContext, Script } from "node:vm";
import { drainPendingEvents } from "../../base/async/timers.js";
import { byteText, byteTextToBytes, goQuote } from "../../base/go/go-formats.js";
import type { KeyRange, ReadOptions } from "../../client/index.js";
import { decodeObject, formatObject } from "../kubernetes/objects.js";
import { OperationError } from "../operation-error.js";
import type { Glob } from "./glob.js";
import { borrowed, type KeyReader, scanRange } from "./ranges.js";

export interface FindPlan {
  /** The prefix of all searched keys, as byte text (see `byteText`). The pattern applies to the rest of the key. */
  readonly prefix: string;
  readonly pattern: Glob;
  /** The expression that values must match. If undefined, values are not read. */
  readonly value: RegExp | undefined;
  /** Time limit for matching one key, which protects against catastrophic backtracking. */
  readonly matchMsMax: number;
}

export interface Found {
  readonly key: Uint8Array;
  readonly revision: bigint;
  /** The match in the value. */
  readonly match: Match | undefined;
}

/** The first match in a value, with its context on the same line. */
export interface Match {
  readonly before: string;
  readonly text: string;
  readonly after: string;
  /** The line number of the match, starting at 1. */
  readonly line: number;
}

/** A key from a scan page. Its bytes are valid only until the next page is read. */
interface Candidate {
  readonly keyBytes: Uint8Array;
  readonly value: Uint8Array;
  readonly modRevision: bigint;
}

export class Search {
  readonly state = { done: 0, total: undefined };
  private readonly client: KeyReader;
  private readonly plan: FindPlan;

  constructor(client: KeyReader, plan: FindPlan) {
    this.client = client;
    this.plan = plan;
  }

  /**
   * Yields the matches of each page, in key order. Propagates RPC errors. Rejects with OperationError if matching a key times out or is
   * interrupted.
   */
  async *run(options: ReadOptions): AsyncGenerator<readonly Found[]> {
    const { prefix, pattern, value } = this.plan;
    const start = byteTextToBytes(prefix + pattern.start);
    const range: KeyRange = pattern.isKey && start.length > 0 ? start : scanRange(start);
    const pages = this.client
      .as(borrowed)
      .scan(range, { ...options, keysOnly: value === undefined })
      .pages();
    for await (const { kvs } of pages) {
      const found = await this.matchPage(kvs);
      if (found.length > 0) yield found;
    }
  }

  /** Returns the matches in a page. Rejects with OperationError if matching a key times out or is interrupted. */
  async matchPage(kvs: readonly Candidate[]): Promise<readonly Found[]> {
    const found: (Found | undefined)[] = [];
    const doneBefore = this.state.done;
    let at = 0;
    const matchOne = (): void => {
      found[at] = this.matchKey(kvs[at] as Candidate);
      at++;
    };
    const matchRemaining = (): void => {
      while (at < kvs.length) matchOne();
    };
    while (at < kvs.length) {
      const first = at;
      const outcome = runWithTimeout(matchRemaining, { timeout: timeSliceMs });
      this.state.done = doneBefore + at;
      if (outcome === "done") break;
      await drainPendingEvents();
      if (at > first) continue;
      const singleKeyOutcome = runWithTimeout(matchOne, { timeout: this.plan.matchMsMax, breakOnSigint: true });
      if (singleKeyOutcome === "too late") throw this.timeoutFailure(kvs[at] as Candidate);
      if (singleKeyOutcome === "interrupted") {
        await drainPendingEvents();
        throw new OperationError("interrupted", "interrupted");
      }
    }
    return found.filter((one) => one !== undefined);
  }

  private matchKey({ keyBytes, value, modRevision: revision }: Candidate): Found | undefined {
    const { prefix, pattern, value: expression } = this.plan;
    if (!pattern.matches(byteText(keyBytes).slice(prefix.length))) return undefined;
    const match = expression && matchIn(value, expression);
    if (expression !== undefined && match === undefined) return undefined;
    return { key: Uint8Array.from(keyBytes), revision, match };
  }

  private timeoutFailure({ keyBytes }: Candidate): OperationError {
    const { value, matchMsMax } = this.plan;
    const expression = value === undefined ? "the pattern" : `--value ${goQuote(value.source)}`;
    const text = `matching ${expression} against key ${goQuote(keyBytes)} timed out after ${matchMsMax / 1_000}s`;
    return new OperationError("failed", `${text}: try a simpler expression`);
  }
}

/** Maximum time that matching may block the event loop. While it is blocked, signal handlers and progress updates cannot run. */
const timeSliceMs = 500;
const sandbox: { work?: () => void } = {};
let script: Script | undefined;

/**
 * Runs `work` synchronously with a timeout, which can interrupt even a running regular expression.
 *
 * With `breakOnSigint`, Ctrl-C also interrupts `work`. This function then resends SIGINT so that the process's signal handlers run. Node
 * loses a signal that arrives just as `work` finishes, so use `breakOnSigint` only when `work` is known to be slow.
 */
function runWithTimeout(
  work: () => void,
  options: { timeout: number; breakOnSigint?: true },
): "done" | "too late" | "interrupted" {
  script ??= new Script("work()");
  sandbox.work = work;
  try {
    script.runInContext(createContext(sandbox), options);
    return "done";
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ERR_SCRIPT_EXECUTION_TIMEOUT") return "too late";
    if (code !== "ERR_SCRIPT_EXECUTION_INTERRUPTED") throw error;
    process.kill(process.pid, "SIGINT");
    return "interrupted";
  }
}

/** Characters of context on each side of a match. */
const contextCharsMax = 60;

/**
 * Returns the first match in a value. Invalid UTF-8 does not prevent matches in the surrounding text. A Kubernetes object is searched both
 * as YAML and as stored, because YAML has a Secret's data in base64. Its readable form comes first.
 */
export function matchIn(value: Uint8Array, expression: RegExp): Match | undefined {
  const stored = matchInText(Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString(), expression);
  const object = stored !== undefined && value[0] === 0x7b ? undefined : decodeObject(value);
  return (object && matchInText(formatObject(object, "yaml"), expression)) ?? stored;
}

function matchInText(whole: string, expression: RegExp): Match | undefined {
  const found = expression.exec(whole);
  if (found === null) return undefined;
  const lineStart = whole.lastIndexOf("\n", found.index - 1) + 1;
  const [text = ""] = found[0].split("\n");
  const end = found.index + text.length;
  const lineEnd = whole.indexOf("\n", end);
  const before = whole.slice(found.index === 0 ? 0 : lineStart, found.index);
  const after = whole.slice(end, lineEnd === -1 ? whole.length : lineEnd);
  return {
    before: before.length > contextCharsMax ? `…${before.slice(-contextCharsMax)}` : before,
    text,
    after: after.length > contextCharsMax ? `${after.slice(0, contextCharsMax)}…` : after,
    line: whole.slice(0, found.index).split("\n").length,
  };
}
