/** The GitHub Actions workflows are valid, run only the repository's own scripts, and have minimal permissions. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { beforeAll, describe, expect, it } from "vitest";
import { parse } from "yaml";
import { suites } from "../suites.js";

interface Step {
  readonly run?: string;
  readonly uses?: string;
  readonly with?: Readonly<Record<string, unknown>>;
}

interface Job {
  readonly "timeout-minutes"?: number;
  readonly permissions?: unknown;
  readonly steps: readonly Step[];
  readonly strategy?: { readonly matrix: Readonly<Record<string, readonly string[]>> };
}

interface Workflow {
  readonly permissions?: unknown;
  readonly jobs: Readonly<Record<string, Job>>;
}

const root = fileURLToPath(new URL("../..", import.meta.url));
const folder = join(root, ".github/workflows");
const { scripts } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { scripts: object };

let parser: typeof import("@actions/workflow-parser");

beforeAll(async () => {
  // GitHub's own parser. It is bundled first, because Node rejects the way that it imports JSON.
  const { outputFiles } = await build({
    entryPoints: ["@actions/workflow-parser"],
    absWorkingDir: root,
    bundle: true,
    format: "esm",
    write: false,
  });
  parser = await import(
    `data:text/javascript;base64,${Buffer.from(outputFiles[0]?.contents ?? []).toString("base64")}`
  );
});

/** Returns the errors that GitHub's parser finds in a workflow. */
async function parseErrors(name: string, content: string): Promise<readonly string[]> {
  const { convertWorkflowTemplate, NoOperationTraceWriter, parseWorkflow } = parser;
  const { context, value } = parseWorkflow({ name, content }, new NoOperationTraceWriter());
  if (value !== undefined) await convertWorkflowTemplate(context, value);
  return context.errors.getErrors().map(({ message }) => message);
}

/** Whether a `run` line is a single project command: a script in the repository or in package.json. */
function isProjectCommand(line: string): boolean {
  const [, script, path] =
    /^(?:npm ci|npm run ([\w:-]+)|(\.ci\/\w+)(?: release)?)(?:(?: --)? \$\{\{ matrix\.\w+ \}\})?$/.exec(line) ?? [];
  if (script !== undefined) return Object.hasOwn(scripts, script);
  return path === undefined ? line === "npm ci" : existsSync(join(root, path));
}

describe.each(readdirSync(folder))("the workflow %s", (name) => {
  const text = readFileSync(join(folder, name), "utf8");
  const { permissions, jobs } = parse(text) as Workflow;
  const steps = Object.values(jobs).flatMap((job) => job.steps);

  it("is accepted by GitHub's parser", async () => {
    expect(await parseErrors(name, text)).toEqual([]);
  });

  it("runs only existing project scripts", () => {
    const lines = steps.flatMap(({ run }) => run ?? []);
    expect(lines.length).toBeGreaterThan(0);
    expect(lines.filter((line) => !isProjectCommand(line))).toEqual([]);
  });

  it("pins actions to a commit, with the version in a comment", () => {
    const used = [...text.matchAll(/uses: (.*)/g)].map(([, action]) => action);
    expect(used.filter((action) => !/^actions\/[\w-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+$/.test(action ?? ""))).toEqual([]);
  });

  it("has read-only permissions, does not persist credentials, and has a timeout", () => {
    expect(permissions).toEqual({ contents: "read" });
    for (const job of Object.values(jobs)) {
      expect(job["timeout-minutes"]).toBeLessThanOrEqual(90);
      // The job that may publish the site runs none of the project's code or packages.
      if (job.steps.every(({ uses }) => uses?.startsWith("actions/deploy-pages@"))) continue;
      expect(job.permissions).toBeOneOf([undefined, { contents: "read", pages: "read" }]);
      const checkout = job.steps.find(({ uses }) => uses?.startsWith("actions/checkout@"));
      expect(checkout?.with?.["persist-credentials"]).toBe(false);
    }
  });
});

describe("the workflows", () => {
  it("run the checks and every suite except the transcripts, which are not in the repository", () => {
    const { jobs } = parse(readFileSync(join(folder, "tests.yml"), "utf8")) as Workflow;
    const names = suites.map(({ name }) => name).filter((name) => name !== "transcripts");
    expect(jobs["linux"]?.strategy?.matrix["suite"]).toEqual(["checks", ...names]);
  });

  it("run every part of the nightly run", () => {
    const { jobs } = parse(readFileSync(join(folder, "nightly.yml"), "utf8")) as Workflow;
    const [, parts = ""] = /^parts=\((.+)\)$/m.exec(readFileSync(join(root, ".ci/nightly"), "utf8")) ?? [];
    expect(jobs["nightly"]?.strategy?.matrix["part"]).toEqual(parts.split(" "));
  });

  it("are checked by functions that reject invalid input", async () => {
    expect(await parseErrors("x.yml", "on: push\njobs:\n  a:\n    steps:\n      - rum: x\n")).not.toEqual([]);
    expect(["npm run nothing", ".ci/nothing", "curl x | sh", "npm ci && ls"].filter(isProjectCommand)).toEqual([]);
  });
});
