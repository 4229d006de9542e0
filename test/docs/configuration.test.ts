/** Runs the guide to configuration as code with etcd, and its CI workflow with both servers. transcript.test.ts runs the guide with litecd. */
import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { parse } from "yaml";
import { serverTargets } from "../cli/servers.js";
import { Member, type Program } from "../support/member.js";
import { Sandbox } from "./sandbox.js";
import { parseSteps, type Step, Substitutions } from "./transcript.js";

const guide = readFileSync(new URL("../../docs/guides/configuration.md", import.meta.url), "utf8");

async function run(program: Program, steps: readonly Step[]): Promise<void> {
  await using sandbox = await Sandbox.create();
  await using member = await Member.create(program);
  await member.start();
  sandbox.setVariable("ETCDCTL_ENDPOINTS", member.endpoint);
  await sandbox.run(steps, new Substitutions());
}

it.each(serverTargets.filter(({ name }) => name === "etcd"))(
  "the guide shows the real output with $name",
  async ({ program }) => {
    const steps = parseSteps(guide);
    expect(steps.length).toBeGreaterThan(10);
    await run(program, steps);
  },
  300_000,
);

it.each(serverTargets)(
  "the guide's workflow fails exactly while there is drift, with $name",
  async ({ program }) => {
    const { jobs } = parse(/```yaml\n(.*?)```/s.exec(guide)?.[1] ?? "") as {
      jobs: Record<string, { steps: { run?: string }[] }>;
    };
    const job = (name: string, exitCode: number): string =>
      `$ ${jobs[name]?.steps.at(-1)?.run} < /dev/null >> log; echo $?\n${exitCode}`;
    const session = [
      "$ echo 'password: hunter2' > config.yaml",
      [job("drift", 1), job("apply", 0), job("drift", 0)],
      "$ litectl put /config/extra hunter3\nOK",
      [job("drift", 1), job("apply", 0), job("drift", 0)],
      "$ grep -c hunter log\n0",
    ];
    const steps = parseSteps(["```console", ...session.flat(), "```"].join("\n"));
    expect(steps).toHaveLength(9);
    await run(program, steps);
  },
  300_000,
);
