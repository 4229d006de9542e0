/** `txn`: reads compares and requests from stdin, one per line, and sends them as one transaction. */

import * as Flags from "@oclif/core/flags";
import type { Compare, RequestOp } from "../../../proto/gen/etcd/rpc.js";
import { byteTextToBytes, goQuote, InputError, leadingLiteral, parseInteger } from "../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { type CommandLine, indexOfName, parseCommandLine } from "../command-line/etcdctl-grammar.js";
import { type FlagTable, flagValues } from "../command-line/flags.js";
import { splitWords } from "../command-line/split-etcdctl-words.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import { standardInput, writeOut } from "../terminal/streams.js";
import { deleteFlags, parseDeletion, warnAndPause } from "./del.js";
import { getFlags, getRequest } from "./get.js";
import { putFlags, putRequest } from "./put.js";

export default class Txn extends BaseCommand<typeof Txn> {
  static override summary = "Txn processes all the requests in one transaction";
  static override description =
    "Reads compares, success requests and failure requests from stdin. A blank line ends each section, and is optional after\n" +
    'the last one. Compares look like mod("key") > "0", with the targets create, mod, ver, val and lease. Requests are\n' +
    "put, get and del with their arguments and flags.\n\n" +
    'With -w json, --dry-run prints {endpoints, succeeded, changes, dry_run}. "changes" lists each put and del.';
  static override category = "keyValue";
  static override flags = {
    "dry-run": Flags.boolean({ summary: "show which branch would run and what it would change, without writing" }),
    interactive: Flags.boolean({ summary: "show prompts", char: "i" }),
  };

  protected async execute({ args, flags: { interactive, "dry-run": isDryRun } }: Call<typeof Txn>): Promise<void> {
    if (args.length > 0) throw badArguments("txn command does not accept argument");
    const prompt = (text: string): Promise<void> => (interactive ? writeOut(`${text}\n`) : Promise.resolve());
    await prompt("compares:");
    const compare = await readSection((line) => Promise.resolve(parseCompare(line)), "compares");
    await prompt("success requests (get, put, del):");
    const requestOp = async (line: string): Promise<RequestOp> => {
      const { op, warning } = await parseRequest(line);
      if (!isDryRun) await warnAndPause(warning);
      return op;
    };
    const success = await readSection(requestOp, "success requests");
    await prompt("failure requests (get, put, del):");
    const failure = await readSection(requestOp, "failure requests");
    if (isDryRun) {
      await using session = await this.connect("report");
      const { dryRunTxn } = await import("../keys/dry-run.js");
      return await dryRunTxn(session, { compare, success, failure });
    }
    await using session = await this.connect("txn");
    const response = await session.raw.kv.txn({ compare, success, failure }, noDeadline);
    await session.print({ kind: "txn", response });
  }
}

/**
 * Reads one section of the transaction, which ends at a blank line. Each line is parsed immediately, so that errors are reported early.
 *
 * In a file or pipe, the last section may omit its blank line. On a terminal, the end of input always cancels the transaction.
 */
async function readSection<T>(
  parse: (line: string) => Promise<T>,
  name: "compares" | "success requests" | "failure requests",
) {
  const parsed: T[] = [];
  for (;;) {
    const text = (await standardInput.textLine())?.trim();
    if (text === undefined && (name !== "failure requests" || process.stdin.isTTY)) {
      // "EOF" is etcdctl's message. The text of `cause` selects the hint that is printed after the message.
      throw new Failure(ExitCode.InvalidInput, "EOF", { cause: new Error(`txn input ended in the ${name}`) });
    }
    if (text === undefined || text === "") return parsed;
    parsed.push(await parse(text));
  }
}

/** Parses `TARGET("KEY") OP "VALUE"` from a trimmed line. Throws Failure (exit code 3) if it is malformed. */
export function parseCompare(line: string): Compare {
  const paren = line.indexOf("(");
  if (paren === -1) throw invalid(`malformed comparison: ${line}`);
  const target = line.slice(0, paren);
  const { key, operator, value, isComplete } = scanCompare(line.slice(paren + 1));
  if (!isComplete) {
    throw invalid(`malformed comparison: ${line}; got ${target}(${goQuote(key)}) ${operator} ${goQuote(value)}`);
  }
  const what = comparison(target, value, line);
  const result = operators.get(operator);
  // etcdctl crashes on an unknown operator, so this message is litectl's own.
  if (result === undefined) throw invalid(`malformed comparison: ${line} (unknown operator ${operator})`);
  return { result, ...what, key: byteTextToBytes(key), rangeEnd: new Uint8Array() };
}

const operators: ReadonlyMap<string, Compare["result"]> = new Map([
  ["=", 0],
  [">", 1],
  ["<", 2],
  ["!=", 3],
]);

/** The parts of a compare. The first malformed part and all later parts are empty. */
interface CompareParts {
  readonly key: string;
  readonly operator: string;
  readonly value: string;
  readonly isComplete: boolean;
}

function scanCompare(text: string): CompareParts {
  const key = leadingLiteral(text.trimStart());
  if (key === undefined) return { key: "", operator: "", value: "", isComplete: false };
  const [, operator = "", rest = ""] = /^\)\s+(\S+)(.*)$/su.exec(key.after) ?? [];
  const value = leadingLiteral(rest.trimStart());
  const isComplete = value !== undefined && /^\s/.test(rest);
  return { key: key.value, operator, value: isComplete ? value.value : "", isComplete };
}

function comparison(target: string, value: string, line: string): Pick<Compare, "target" | "targetUnion"> {
  switch (target) {
    case "ver":
    case "version":
      return { target: 0, targetUnion: { $case: "version", value: parseCompareNumber(value, 10, line) } };
    case "c":
    case "create":
      return { target: 1, targetUnion: { $case: "createRevision", value: parseCompareNumber(value, 10, line) } };
    case "m":
    case "mod":
      return { target: 2, targetUnion: { $case: "modRevision", value: parseCompareNumber(value, 10, line) } };
    case "val":
    case "value":
      return { target: 3, targetUnion: { $case: "value", value: byteTextToBytes(value) } };
    case "lease":
      return { target: 4, targetUnion: { $case: "lease", value: parseCompareNumber(value, 16, line) } };
    default:
      throw invalid(`malformed comparison: ${line} (unknown target ${target})`);
  }
}

function parseCompareNumber(text: string, base: 10 | 16, line: string): bigint {
  return parseInteger(text, { base, sign: "signed" }, () => invalid(`invalid txn compare request: ${line}`));
}

/** A parsed request. `warning` is set if the request deletes a range without `--range`. */
interface TxnRequestLine {
  readonly op: RequestOp;
  readonly warning: string | undefined;
}

/**
 * Parses a `put`, `get` or `del` line with that command's arguments and flags. Throws Failure (exit code 3) if the line is not a request.
 * For invalid arguments, throws the same Failure as the standalone command.
 */
export async function parseRequest(line: string): Promise<TxnRequestLine> {
  const words = splitWords(line);
  if (words.length < 2) throw invalid(`invalid txn compare request: ${line}`);
  const at = indexOfName(words, {}) ?? words.length;
  const [, parse] = Object.entries(requests).find(([name]) => name.startsWith(words[at] ?? " ")) ?? [];
  try {
    if (parse !== undefined) return await parse(words.toSpliced(at, 1));
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
  }
  throw invalid(`invalid txn request: ${line}`);
}

/** The parser of each request. As on the command line, a name may be abbreviated. */
const requests: Readonly<Record<string, (words: readonly string[]) => Promise<TxnRequestLine>>> = {
  put: async (words) => {
    const { args, given } = await requestLine(words, putFlags);
    // The rest of stdin belongs to the transaction, so a put cannot read its value from stdin.
    const value = await putRequest(args, flagValues(putFlags, given), () => Promise.resolve(new Uint8Array()));
    return { op: { request: { $case: "requestPut", value } }, warning: undefined };
  },
  get: async (words) => {
    const { args, given } = await requestLine(words, getFlags);
    const value = getRequest(args, flagValues(getFlags, given));
    return { op: { request: { $case: "requestRange", value } }, warning: undefined };
  },
  del: async (words) => {
    const { args, given } = await requestLine(words, deleteFlags);
    const { request, warning } = parseDeletion(args, flagValues(deleteFlags, given));
    return { op: { request: { $case: "requestDeleteRange", value: request } }, warning };
  },
};

/** Parses the flags and arguments of a request line. Rejects `--help` as an unknown flag. */
async function requestLine(words: readonly string[], table: FlagTable): Promise<CommandLine> {
  const line = await parseCommandLine(words, table);
  if (line.wantsHelp) throw new InputError("unknown flag: --help");
  return line;
}

function invalid(message: string): Failure {
  return new Failure(ExitCode.InvalidInput, message);
}
