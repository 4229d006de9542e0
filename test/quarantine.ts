/** The only tests that are retried after a failure. Each is a bug to fix; test/ci/quarantine.test.ts enforces the limits. */
import type { RunnerTask } from "vitest";

export interface QuarantinedTest {
  /** Relative to the repository. */
  readonly file: string;
  /** The title given to `it`. */
  readonly test: string;
  readonly reason: string;
}

export const quarantine: readonly QuarantinedTest[] = [];

/** Gives the listed tests of a file or suite one retry. */
export function allowRetries(task: Readonly<RunnerTask>, list: readonly QuarantinedTest[]): void {
  if (task.type === "suite") for (const child of task.tasks) allowRetries(child, list);
  else if (list.some(({ file, test }) => file === task.file.name && test === task.name))
    Object.assign(task, { retry: 1 });
}
