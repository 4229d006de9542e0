/** Tests the CI reporter and summary by running vitest on fixture test files. */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

const root = fileURLToPath(new URL("../..", import.meta.url));
const fixtures: Readonly<Record<string, string>> = {
  "test/good.test.ts": `it("passes", () => {}); it.skip("is left out", () => {});`,
  "test/bad.test.ts": `it("is wrong", () => expect(1).toBe(2)); it("is right", () => {});`,
  "test/long.test.ts": `it("is long", () => expect({ code: 1, text: "x".repeat(99) + " end" }).toMatchObject({ code: 0, text: "" }));`,
  "test/table.test.ts": `it("differs", () => expect("same\\nnew\\n").toMatchFileSnapshot("table.txt"));`,
  "test/table.txt": "same\nold\n",
  "test/moody.test.ts": `let attempts = 0; it("fails once", { ["retry"]: 1 }, () => expect((attempts += 1)).toBe(2));`,
  "test/broken.test.ts": `throw new Error("it cannot be loaded");`,
  "test/hook.test.ts": `describe("a group", () => { beforeAll(() => { throw new Error("no ground"); }); it("waits", () => {}); });`,
  "test/hangs.test.ts": `it("never ends", () => new Promise(() => {}), 300);`,
  "test/rejects.test.ts": `it("leaves a promise", async () => {
    void Promise.reject(new Error("nobody waits")); await new Promise((resolve) => setTimeout(resolve, 20)); });`,
  "vitest.config.mjs": `export default { test: { name: process.env.SUITE, include: ["test/*.test.ts"] } };`,
  "shared/leaks.test.ts": `it("leaks", () => { JSON.leak = 1; });`,
  "shared/victim.test.ts": `if (JSON.leak) throw new Error("found a leak"); it("passes alone", () => {});`,
  "shared.config.mjs": `import { OwnProcessesFirst, sharedProcesses } from ${JSON.stringify(join(root, "test/support/runner/shared-processes.ts"))};
    export default { test: { name: "shared", isolate: false, pool: sharedProcesses, sequence: { sequencer: OwnProcessesFirst },
      setupFiles: [${JSON.stringify(join(root, "test/support/runner/before-each-file.ts"))}] } };`,
};

interface ProcessResult {
  readonly code: number;
  readonly lines: readonly string[];
}

function run(cwd: string, args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<ProcessResult> {
  return new Promise((resolve) => {
    const child = execFile(process.execPath, args, { cwd, env: { ...process.env, ...env } }, (_, stdout) =>
      resolve({ code: child.exitCode ?? -1, lines: stdout.trimEnd().split("\n") }),
    );
  });
}

describe("the summary of a test run", () => {
  let folder = "";
  const summarize = async (suite: string, ...files: readonly string[]): Promise<readonly string[]> => {
    await mkdir(join(folder, suite));
    const args = ["run", "--globals", `--reporter=${join(root, ".ci/vitest-report.mjs")}`, ...files];
    const env = { CI_REPORT: join(suite, "report"), SUITE: suite };
    await run(folder, [join(root, "node_modules/vitest/vitest.mjs"), ...args], env);
    return (await run(folder, [join(root, ".ci/summary.mjs"), suite])).lines;
  };

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), "litecd-summary-"));
    for (const [file, text] of Object.entries(fixtures)) {
      await mkdir(dirname(join(folder, file)), { recursive: true });
      await writeFile(join(folder, file), text);
    }
  });

  afterAll(() => rm(folder, { recursive: true }));

  it("counts every kind of failure with its reason, and lists retried tests", async () => {
    const [counts, ...lines] = await summarize("server");
    expect(counts).toBe("4 7");
    const repeated = lines.flatMap((line) => /repeat: .*--project server test\/(\w+)/.exec(line)?.[1] ?? []);
    expect(repeated.toSorted()).toEqual(["bad", "broken", "hangs", "hook", "long", "rejects", "table"]);
    expect(lines.filter((line) => line.startsWith("FLAKY"))).toEqual(["FLAKY test/moody.test.ts > fails once"]);
    expect(
      lines
        .join("\n")
        .split(/^FAILED /m)
        .slice(1)
        .toSorted(),
    ).toEqual([
      expect.stringMatching(/^test\/bad.test.ts > is wrong\nexpected 1 to be 2/),
      expect.stringMatching(/^test\/broken.test.ts > the file itself\nit cannot be loaded/),
      expect.stringMatching(/^test\/hangs.test.ts > never ends\nTest timed out in 300ms/),
      expect.stringMatching(/^test\/hook.test.ts > a group\nno ground/),
      expect.stringMatching(
        /^test\/long.test.ts > is long\nexpected .*….*\nactual: .*x{99} end.*\nexpected: .*\n {4}after \d+ ms/s,
      ),
      expect.stringMatching(/^test\/table.test.ts > differs\nSnapshot .* mismatched\n- old\n\+ new\n/),
      expect.stringMatching(/^vitest > outside of the tests, near leaves a promise\nnobody waits/),
    ]);
  });

  it("prints a command that repeats a failure caused by an earlier file", async () => {
    const config = "--config=shared.config.mjs";
    const lines = await summarize(
      "first",
      config,
      "--no-file-parallelism",
      "shared/leaks.test.ts",
      "shared/victim.test.ts",
    );
    expect(lines).toContain("found a leak");
    const args = lines.at(-1)?.split(" -- ")[1]?.split(" ") ?? [];
    expect(args).toContain("shared/leaks.test.ts");
    // By default, vitest would now start with the file that failed.
    expect(await summarize("second", config, ...args)).toContain("found a leak");
  });

  it("counts a skipped test of the quick suite as failed", async () => {
    const lines = await summarize("quick", "test/good.test.ts");
    expect(lines[0]).toBe("1 1");
    expect(lines.slice(-3, -1)).toEqual(["FAILED test/good.test.ts > is left out", "the quick suite may skip nothing"]);
  });
});
