/** Runs the guide that copies data between an old and a new cluster. */
import { Member, type Program } from "../support/member.js";
import type { Sandbox } from "./sandbox.js";
import { type Step, Substitutions } from "./transcript.js";

/** Blocks marked `console etcd` run in the main terminal, and only if the old cluster is etcd. */
const etcdOnly = "etcd";

export async function runCopyingGuide(
  sandbox: Sandbox,
  steps: readonly Step[],
  programs: { from: Program; to: Program },
): Promise<void> {
  await using old = await Member.create(programs.from);
  await using next = await Member.create(programs.to);
  await Promise.all([old.start(), next.start()]);
  const substitutions = new Substitutions();
  substitutions.set("127.0.0.1:2379", old.endpoint);
  substitutions.set("127.0.0.1:12379", next.endpoint);
  const applicable = steps.flatMap((step) => {
    if (step.terminal !== etcdOnly) return step;
    return programs.from.name === "etcd" ? { ...step, terminal: "" } : [];
  });
  await sandbox.run(applicable, substitutions);
}
