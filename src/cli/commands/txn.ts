/** `txn`: reads compares and requests from stdin, one a line, and sends them as one transaction. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Compare, RequestOp } from "../../../proto/gen/etcd/rpc.js";
import { bytesOf, goQuote, InputError, leadingLiteral, parseInteger } from "../../base/go.js";
import { badArguments, ExitCode, Failure } from "../../explore/failure.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { type CommandNode, resolveCommand, splitWords } from "../command-line/find-command.js";
import { boolean, type FlagTable } from "../command-line/flags.js";
import { type CommandLine, parseCommandLine, valuesOf } from "../command-line/parse.js";
import { withoutLimit } from "../session/each-endpoint.js";
import { standardInput, writeError, writeOut } from "../terminal/streams.js";
import { deleteFlags, deletion, pauseMs } from "./del.js";
import { getFlags, getRequest } from "./get.js";
import { putFlags, putRequest } from "./put.js";

const flags = {
  "dry-run": boolean("change nothing, and say which way it would go and what it would change"),
  interactive: boolean("show prompts", { short: "i" }),
} as const;

export default class Txn extends BaseCommand<typeof flags> {
  static override summary = "Txn processes all the requests in one transaction";
  static override description =
    "Reads compares, the requests for success and the requests for failure from stdin, each section ended by a blank\n" +
    'line, and the last one by the end of the input as well. Compares look like mod("key") > "0", with the targets\n' +
    "create, mod, ver, val and lease; requests are put, get and del with their arguments and flags.\n\n" +
    "--dry-run prints in JSON: {endpoints, succeeded, changes, dry_run}, and each of the changes as put and del do that.";
  static override usage = "txn [options]";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: { interactive, "dry-run": isRehearsal } }: Call<typeof flags>): Promise<void> {
    if (args.length > 0) throw badArguments("txn command does not accept argument");
    const prompt = (text: string): Promise<void> => (interactive ? writeOut(`${text}\n`) : Promise.resolve());
    await prompt("compares:");
    const compare = await section((line) => Promise.resolve(parseCompare(line)), "compares");
    await prompt("success requests (get, put, del):");
    const requestOp = isRehearsal ? lookedAt : warned;
    const success = await section(requestOp, "success requests");
    await prompt("failure requests (get, put, del):");
    const failure = await section(requestOp, "failure requests");
    if (isRehearsal) {
      await using session = await this.connect("report");
      const { rehearseTxn } = await import("../tasks/dry-run.js");
      return await rehearseTxn(session, { compare, success, failure });
    }
    await using session = await this.connect("txn");
    const response = await session.raw.kv.txn({ compare, success, failure }, withoutLimit);
    await session.print({ kind: "txn", response });
  }
}

/**
 * The lines up to a blank one, parsed as they come so that a mistake is reported at once. The end of the input also ends the last
 * section, since files may lack the blank line; on a terminal it cancels the transaction.
 */
async function section<T>(
  parse: (line: string) => Promise<T>,
  name: "compares" | "success requests" | "failure requests",
) {
  const parsed: T[] = [];
  for (;;) {
    const text = (await standardInput.textLine())?.trim();
    if (text === undefined && (name !== "failure requests" || process.stdin.isTTY)) {
      // The message is etcdctl's. The cause selects the advice that follows it.
      throw new Failure(ExitCode.InvalidInput, "EOF", { cause: new Error(`the transaction ends in its ${name}`) });
    }
    if (text === undefined || text === "") return parsed;
    parsed.push(await parse(text));
  }
}

async function lookedAt(line: string): Promise<RequestOp> {
  return (await parseRequest(line)).op;
}

/** Leaves time to interrupt the command if that is due. */
async function warned(line: string): Promise<RequestOp> {
  const { op, warning } = await parseRequest(line);
  if (warning !== undefined) {
    await writeError(warning);
    await sleep(pauseMs);
  }
  return op;
}

/** Reads `TARGET("KEY") OP "VALUE"`, without blanks around it. Throws Failure (3) with what is wrong. */
export function parseCompare(line: string): Compare {
  const paren = line.indexOf("(");
  if (paren === -1) throw invalid(`malformed comparison: ${line}`);
  const target = line.slice(0, paren);
  const { key, operator, value, isWhole } = scan(line.slice(paren + 1));
  if (!isWhole) {
    throw invalid(`malformed comparison: ${line}; got ${target}(${goQuote(key)}) ${operator} ${goQuote(value)}`);
  }
  const what = comparison(target, value, line);
  const result = operators.get(operator);
  // etcdctl crashes here.
  if (result === undefined) throw invalid(`malformed comparison: ${line} (unknown operator ${operator})`);
  return { result, ...what, key: bytesOf(key), rangeEnd: new Uint8Array() };
}

const operators: ReadonlyMap<string, Compare["result"]> = new Map([
  ["=", 0],
  [">", 1],
  ["<", 2],
  ["!=", 3],
]);

/** The parts of a compare, up to the first that is malformed; the others are empty. */
interface Scanned {
  readonly key: string;
  readonly operator: string;
  readonly value: string;
  readonly isWhole: boolean;
}

function scan(text: string): Scanned {
  const key = leadingLiteral(text.trimStart());
  if (key === undefined) return { key: "", operator: "", value: "", isWhole: false };
  const [, operator = "", rest = ""] = /^\)\s+(\S+)(.*)$/su.exec(key.after) ?? [];
  const value = leadingLiteral(rest.trimStart());
  const isWhole = value !== undefined && /^\s/.test(rest);
  return { key: key.value, operator, value: isWhole ? value.value : "", isWhole };
}

function comparison(target: string, value: string, line: string): Pick<Compare, "target" | "targetUnion"> {
  switch (target) {
    case "ver":
    case "version":
      return { target: 0, targetUnion: { $case: "version", value: number(value, 10, line) } };
    case "c":
    case "create":
      return { target: 1, targetUnion: { $case: "createRevision", value: number(value, 10, line) } };
    case "m":
    case "mod":
      return { target: 2, targetUnion: { $case: "modRevision", value: number(value, 10, line) } };
    case "val":
    case "value":
      return { target: 3, targetUnion: { $case: "value", value: bytesOf(value) } };
    case "lease":
      return { target: 4, targetUnion: { $case: "lease", value: number(value, 16, line) } };
    default:
      throw invalid(`malformed comparison: ${line} (unknown target ${target})`);
  }
}

function number(text: string, base: 10 | 16, line: string): bigint {
  try {
    return parseInteger(text, { base, sign: "signed" });
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw invalid(`invalid txn compare request: ${line}`);
  }
}

/** A request, and the warning of a range deletion without `--range`. */
interface TxnRequestLine {
  readonly op: RequestOp;
  readonly warning: string | undefined;
}

/**
 * Reads `put`, `get` or `del` with the arguments and flags of these commands. Throws Failure (3) for a line that is no request,
 * and the command's own failure for wrong arguments.
 */
export async function parseRequest(line: string): Promise<TxnRequestLine> {
  const words = splitWords(line);
  if (words.length < 2) throw invalid(`invalid txn compare request: ${line}`);
  try {
    const { node, words: rest } = resolveCommand<RequestNode | RootNode>({ children: requests }, words);
    if ("parse" in node) return await node.parse(rest);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
  }
  throw invalid(`invalid txn request: ${line}`);
}

type RootNode = CommandNode & { readonly children: typeof requests };

interface RequestNode extends CommandNode {
  readonly flags: FlagTable;
  readonly parse: (words: readonly string[]) => Promise<TxnRequestLine>;
}

const requests = {
  put: {
    flags: putFlags,
    parse: async (words) => {
      const { args, given } = requestLine(words, putFlags);
      // The rest of the input belongs to the transaction, so a put without a value gets none.
      const value = await putRequest(args, valuesOf(putFlags, given), () => Promise.resolve(new Uint8Array()));
      return { op: { request: { $case: "requestPut", value } }, warning: undefined };
    },
  },
  get: {
    flags: getFlags,
    parse: async (words) => {
      const { args, given } = requestLine(words, getFlags);
      const value = getRequest(args, valuesOf(getFlags, given));
      return { op: { request: { $case: "requestRange", value } }, warning: undefined };
    },
  },
  del: {
    flags: deleteFlags,
    parse: async (words) => {
      const { args, given } = requestLine(words, deleteFlags);
      const { request, warning } = deletion(args, valuesOf(deleteFlags, given));
      return { op: { request: { $case: "requestDeleteRange", value: request } }, warning };
    },
  },
} as const satisfies Record<string, RequestNode>;

/** `--help` is an unknown flag here. */
function requestLine(words: readonly string[], table: FlagTable): CommandLine {
  const line = parseCommandLine(words, table);
  if (line.wantsHelp) throw new InputError("unknown flag: --help");
  return line;
}

function invalid(message: string): Failure {
  return new Failure(ExitCode.InvalidInput, message);
}
