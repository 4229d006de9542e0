/** Tests the corrected command line that litectl prints when `--prefix` is used in another command's way. */
import { describe, expect, it } from "vitest";
import { parseFailedLine } from "../../../src/cli/advice/failure-diagnostics.js";
import { acceptedFlags, parseCommandLine, resolveCommand } from "../../../src/cli/command-line/etcdctl-grammar.js";
import { config } from "../oclif-config.js";

/** Returns the suggested command line, without "litectl". */
async function corrected(argv: readonly string[]): Promise<string | undefined> {
  const { prefixHint } = await parseFailedLine(config, argv);
  const error = await parseError(argv);
  expect(error, "the line is refused").toBeDefined();
  return prefixHint(error ?? "")?.split("\n  litectl ")[1];
}

async function parseError(argv: readonly string[]): Promise<string | undefined> {
  const { path, words } = resolveCommand(config, argv);
  return parseCommandLine(words, await acceptedFlags(config, path)).then(
    () => undefined,
    (error: Error) => error.message,
  );
}

describe("--prefix in another command's way", () => {
  it.each([
    ["get --prefix=/a/", "get --prefix /a/"],
    ["-w json get /a --prefix=/a --limit 3", "get --write-out=json --limit=3 --prefix /a"],
    ["get --prefix=-x", "get --prefix -- -x"],
    ["watch --prefix=/a/ -- echo hi", "watch --prefix /a/ -- echo hi"],
    ["role grant-permission --prefix=/a r read", "role grant-permission --prefix r read /a"],
    ["copy /b/ --prefix=/a/", "copy --prefix /a/ /b/"],
    ["move --prefix /a/ --dest-prefix /b/ --dry-run", "move --dry-run --prefix /a/ /b/"],
    ["export /a/ --prefix", "export --prefix=/a/"],
    ["export a out.jsonl --prefix", "export --prefix=a out.jsonl"],
    ["export backup/out.jsonl --prefix", "export --prefix=PREFIX backup/out.jsonl"],
    ["export --prefix --format yaml", "export --format=yaml --prefix=PREFIX"],
    ["export --prefix --format=yaml /a/", "export --format=yaml --prefix=/a/"],
    ["apply --prefix --prune -f x.yaml a", "apply --prune --file=x.yaml --prefix=a"],
    ["import --prefix -w json", "import --write-out=json --prefix=PREFIX"],
    ["make-mirror /a/ host:2379 --dest-prefix /b/ --prefix", "make-mirror --prefix=/a/ --dest-prefix=/b/ host:2379"],
    ["tree --prefix /a/", "tree /a/"],
    ["tree /a/ --prefix", "tree /a/"],
    ["tree --prefix --depth 2 /a/", "tree --depth=2 /a/"],
    ["find --prefix=/a/ x", "find x /a/"],
    ["find --prefix /a/", "find PATTERN /a/"],
  ])("'%s' is corrected to '%s'", async (line, expected) => {
    expect(await corrected(line.split(" "))).toBe(expected);
    expect(await parseError(expected.split(" "))).toBeUndefined();
  });

  it("does not guess between a key and another prefix", async () => {
    expect(await corrected(["del", "a", "--prefix=b"])).toBe("del --prefix PREFIX");
  });

  it.each(["del a --prefix=yes", "del --prefix=", "del --prefix a --dest-prefix b", "put a b --prefix"])(
    "has no correction for '%s'",
    async (line) => expect(await corrected(line.split(" "))).toBeUndefined(),
  );

  it("quotes the words, and repeats no secret", async () => {
    const secrets = ["--user=root:secret", "--password", "secret", "--auth-jwt-token=secret"];
    expect(await corrected(["get", "--prefix=a $(x)\n", ...secrets])).toBe(
      String.raw`get --user=root --password=PASSWORD --auth-jwt-token=AUTH_JWT_TOKEN --prefix $'a $(x)\x0a'`,
    );
  });

  it.each(["export --prefix=--format", "export --prefix --nosuch", "export --prefix -1"])(
    "accepts the prefix in '%s'",
    async (line) => expect(await parseError(line.split(" "))).toBeUndefined(),
  );

  it("does not export the prefix --help", async () => {
    expect(await parseError(["export", "--prefix", "--help"])).toBe("flag needs an argument: --prefix");
  });
});
