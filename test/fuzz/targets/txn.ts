/** Fuzzes litectl's line parsers: the txn syntax, interactive watch, word splitting, flags and durations. */

import { Compare, RequestOp } from "../../../proto/gen/etcd/rpc.js";
import {
  byteText,
  byteTextToBytes,
  formatDuration,
  InputError,
  parseDuration,
} from "../../../src/base/go/go-formats.js";
import { parseList } from "../../../src/base/go/pflag.js";
import { parseCommandLine } from "../../../src/cli/command-line/etcdctl-grammar.js";
import { flagValues } from "../../../src/cli/command-line/flags.js";
import { splitWords } from "../../../src/cli/command-line/split-etcdctl-words.js";
import { getFlags, getRequest } from "../../../src/cli/commands/get.js";
import { parseCompare, parseRequest } from "../../../src/cli/commands/txn.js";
import { parseWatchLine } from "../../../src/cli/commands/watch.js";
import { Failure } from "../../../src/cli/failure.js";
import { must, type Target, tryParse, tryParseAsync } from "../target.js";

const lines = [
  'value("a\\x00b") = "c\\u00e9"',
  'mod("k") > "12"',
  'ver("k") != "0x10"',
  'lease("k") < "beef"',
  "create(`raw`)   =   `7`",
  "put k v --lease=7b --prev-kv",
  "put k 'two words' ",
  'get "a b" --prefix --limit 3 --order=DESCEND --sort-by CREATE',
  "del k --range --prev-kv",
  "watch k --rev 3 -- echo hi",
  "watch --prefix 'a b' c",
  "progress",
  '"a","b""c",d',
  "1h2m3.5s4ms",
];

export const txn: Target = {
  name: "txn",
  seeds: lines.map((line) => Buffer.from(line)),
  words: [
    ..."( ) \" ' ` \\ , = < > -".split(" "),
    "--",
    "--prefix",
    "--rev",
    "--limit=",
    "version(",
    "lease(",
    "\\x",
    "\\u",
    "\\377",
    "1µs",
  ],
  run: async (input) => {
    const line = byteText(input);
    must(Buffer.compare(byteTextToBytes(line), input) === 0, "a line preserves its input bytes");
    const compare = tryParse([Failure], () => parseCompare(line));
    if (compare !== undefined) Compare.encode(compare).finish();
    const request = await tryParseAsync([Failure], () => parseRequest(line));
    if (request !== undefined) RequestOp.encode(request.op).finish();
    await tryParseAsync([Failure], () => parseWatchLine(line, { key: "", rangeEnd: "" }));
    await tryParseAsync([Failure], () => parseWatchLine(line, { key: "a", rangeEnd: "b" }));
    tryParse([InputError], () => parseList(line));
    const words = tryParse([Failure], () => splitWords(line));
    if (words !== undefined) await readFlags(words);
    const duration = tryParse([InputError], () => parseDuration(line));
    if (duration !== undefined)
      must(parseDuration(formatDuration(duration)) === duration, "a duration survives a format/parse round trip");
  },
};

async function readFlags(words: readonly string[]): Promise<void> {
  await tryParseAsync([InputError, Failure], async () => {
    const { args, given } = await parseCommandLine(words, getFlags);
    return getRequest(args, flagValues(getFlags, given));
  });
}
