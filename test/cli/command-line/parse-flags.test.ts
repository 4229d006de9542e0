/** Tests the flag parser against etcdctl's flag syntax. */
import * as Flags from "@oclif/core/flags";
import { describe, expect, it } from "vitest";
import { parseList } from "../../../src/base/go/pflag.js";
import { parseCommandLine } from "../../../src/cli/command-line/etcdctl-grammar.js";
import { duration, flagValues, globalFlags, integer, list, seconds } from "../../../src/cli/command-line/flags.js";

const table = {
  endpoints: list({ summary: "", default: ["default"] }),
  hex: Flags.boolean({ summary: "", default: true }),
  interactive: Flags.boolean({ summary: "", char: "i" }),
  limit: integer({ summary: "" }),
  "command-timeout": duration({ summary: "", default: seconds(5n) }),
  "write-out": Flags.string({ summary: "", char: "w", default: "simple" }),
};

async function parse(...words: string[]) {
  const { given, args, ...rest } = await parseCommandLine(words, table);
  return { given: Object.fromEntries(given), args, ...rest };
}

it("accepts a number of seconds with or without a unit", async () => {
  const times = { ttl: integer({ summary: "", counts: "seconds" }), age: duration({ summary: "", counts: "seconds" }) };
  for (const typed of ["90", "1m30s"]) {
    const { given } = await parseCommandLine([`--ttl=${typed}`, `--age=${typed}`], times);
    expect(Object.fromEntries(given)).toEqual({ ttl: 90n, age: 90_000_000_000n });
  }
  for (const wrong of ["500ms", "x", "1.5"]) {
    await expect(parseCommandLine([`--ttl=${wrong}`], times)).rejects.toThrow(
      `strconv.ParseInt: parsing "${wrong}": invalid syntax`,
    );
  }
});

it("accepts days only for flags that etcd does not have", async () => {
  const times = {
    ttl: integer({ summary: "", counts: "seconds" }),
    ours: duration({ summary: "", days: true }),
    theirs: duration({ summary: "" }),
  };
  const { given } = await parseCommandLine(["--ttl=1d", "--ours=1.5d1s"], times);
  expect(Object.fromEntries(given)).toEqual({ ttl: 86_400n, ours: 129_601_000_000_000n });
  await expect(parseCommandLine(["--theirs=1d"], times)).rejects.toThrow('time: unknown unit "d" in duration "1d"');
});

describe("a command line", () => {
  it("may mix flags and arguments in any order", async () => {
    const { given, args } = await parse("a", "--limit", "3", "b", "-w", "json", "c");
    expect(args).toEqual(["a", "b", "c"]);
    expect(given).toEqual({ limit: 3n, "write-out": "json" });
  });

  it("treats everything after -- as arguments, and records the position of --", async () => {
    const { args, argsBeforeDashes, given } = await parse("k", "--", "--limit", "-x", "--");
    expect(args).toEqual(["k", "--limit", "-x", "--"]);
    expect(argsBeforeDashes).toBe(1);
    expect(given).toEqual({});
  });

  it("treats a lone dash and an empty string as arguments", async () => {
    expect((await parse("-", "")).args).toEqual(["-", ""]);
  });

  it("uses the last value of a repeated flag, but concatenates lists", async () => {
    const { given } = await parse("--limit=1", "--limit=2", "--endpoints=a,b", "--endpoints", "c");
    expect(given).toEqual({ limit: 2n, endpoints: ["a", "b", "c"] });
  });

  it("requests help with -h or --help", async () => {
    expect((await parse("k", "-h")).wantsHelp).toBe(true);
    expect((await parse("k", "--help")).wantsHelp).toBe(true);
    expect((await parse("k", "--help=false")).wantsHelp).toBe(false);
  });
});

describe("a short flag", () => {
  it.each([
    [["-wjson"], { "write-out": "json" }],
    [["-w=json"], { "write-out": "json" }],
    [["-w", "json"], { "write-out": "json" }],
    [["-iw", "json"], { interactive: true, "write-out": "json" }],
    [["-iwjson"], { interactive: true, "write-out": "json" }],
    [["-i=false"], { interactive: false }],
    [["-w="], { "write-out": "=" }],
  ])("is parsed in %j", async (words, given) => {
    expect((await parse(...words)).given).toEqual(given);
  });
});

describe("a boolean flag", () => {
  it("never consumes the next argument", async () => {
    const { given, args } = await parse("--hex", "false");
    expect(given).toEqual({ hex: true });
    expect(args).toEqual(["false"]);
  });

  it("takes a value after =", async () => {
    expect((await parse("--hex=F")).given).toEqual({ hex: false });
  });
});

describe("an invalid command line", () => {
  it.each([
    [["--nosuch"], "unknown flag: --nosuch"],
    [["--toString"], "unknown flag: --toString"],
    [["-x"], "unknown shorthand flag: 'x' in -x"],
    [["-ivvv"], "unknown shorthand flag: 'v' in -vvv"],
    [["--limit"], "flag needs an argument: --limit"],
    [["-w"], "flag needs an argument: 'w' in -w"],
    [["-iw"], "flag needs an argument: 'w' in -w"],
    [["---x"], "bad flag syntax: ---x"],
    [["--=x"], "bad flag syntax: --=x"],
    [["--limit=abc"], 'invalid argument "abc" for "--limit" flag: strconv.ParseInt: parsing "abc": invalid syntax'],
    [["--limit=abc", "--nosuch"], 'invalid argument "abc" for "--limit" flag'],
    [["--nosuch", "--limit=abc"], "unknown flag: --nosuch"],
    [["--hex=maybe"], 'invalid argument "maybe" for "--hex" flag: strconv.ParseBool: parsing "maybe": invalid syntax'],
    [["-i=x"], 'invalid argument "x" for "-i, --interactive" flag: strconv.ParseBool: parsing "x": invalid syntax'],
    [["--command-timeout=5"], 'invalid argument "5" for "--command-timeout" flag: time: missing unit in duration "5"'],
    [
      ["--endpoints", 'a"b'],
      'invalid argument "a\\"b" for "--endpoints" flag: parse error on line 1, column 2: bare " in non-quoted-field',
    ],
  ])("%j is rejected with pflag's error", async (words, message) => {
    await expect(parse(...words)).rejects.toThrow(message);
  });
});

describe("flag values", () => {
  it("come from the command line or the default", async () => {
    const { given } = await parseCommandLine(["--limit=7"], table);
    expect(flagValues(table, given)).toEqual({
      endpoints: ["default"],
      hex: true,
      interactive: false,
      limit: 7n,
      "command-timeout": 5_000_000_000n,
      "write-out": "simple",
    });
  });

  it("default to etcdctl's values for the global flags", () => {
    const values = flagValues(globalFlags, new Map());
    expect(Object.keys(values)).toHaveLength(21);
    expect(values).toMatchObject({
      endpoints: ["127.0.0.1:2379"],
      "dial-timeout": 2_000_000_000n,
      "command-timeout": 5_000_000_000n,
      "keepalive-time": 2_000_000_000n,
      "keepalive-timeout": 6_000_000_000n,
      "insecure-transport": true,
      "insecure-discovery": true,
      "write-out": "simple",
    });
  });
});

describe("a comma-separated record", () => {
  it.each([
    ["", []],
    ["a", ["a"]],
    ["a,b", ["a", "b"]],
    ["a, b", ["a", " b"]],
    [",", ["", ""]],
    ['"a,b",c', ["a,b", "c"]],
    ['"say ""hi"""', ['say "hi"']],
  ])("%j is split into the same fields as in Go", (line, fields) => {
    expect(parseList(line)).toEqual(fields);
  });

  it.each([
    ['a"b', 'parse error on line 1, column 2: bare " in non-quoted-field'],
    ['"ab', 'parse error on line 1, column 4: extraneous or missing " in quoted-field'],
    ['"a"b', 'parse error on line 1, column 3: extraneous or missing " in quoted-field'],
  ])("%j is rejected with Go's error", (line, message) => {
    expect(() => parseList(line)).toThrow(message);
  });
});
