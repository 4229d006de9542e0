/**
 * A vitest pool that runs test files one after another in the same process. Starting a process and loading the source costs more CPU time
 * than most files' tests. A process is reused only if its last file left it clean (see process-state.ts).
 */
import { readFileSync } from "node:fs";
import { relative } from "node:path";
import {
  BaseSequencer,
  ForksPoolWorker,
  type PoolOptions,
  type PoolRunnerInitializer,
  type PoolTask,
  type TestSpecification,
  type WorkerRequest,
} from "vitest/node";

/** Matches a file that replaces modules, inspects or configures the whole process, or asks for isolation in a comment. */
const ownProcessPattern =
  /vi\.(?:mock|doMock|resetModules)\(|useFakeTimers|useStallFreeClock|node:v8|memoryUsage|getActiveResourcesInfo|\/proc\/self|Needs its own process/;

function needsOwnProcess(path: string): boolean {
  return ownProcessPattern.test(readFileSync(path, "utf8"));
}

class SharedProcess extends ForksPoolWorker {
  override readonly name = "shared-processes";
  readonly #project: PoolOptions["project"];
  #lastPaths: string[] = [];

  constructor(options: PoolOptions) {
    super(options);
    this.#project = options.project;
  }

  override send(message: WorkerRequest): void {
    if (message.type === "run") this.#lastPaths = message.context.files.map(({ filepath }) => filepath);
    super.send(message);
  }

  canReuse({ context }: PoolTask): boolean {
    if ([...this.#lastPaths, ...context.files.map(({ filepath }) => filepath)].some(needsOwnProcess)) return false;
    const last = this.#project.vitest.state
      .getTestModules(this.#lastPaths)
      .find(({ project }) => project === this.#project);
    return last !== undefined && last.ok() && Reflect.get(last.meta(), "isClean") === true;
  }
}

export const sharedProcesses: PoolRunnerInitializer = {
  name: "shared-processes",
  createPoolWorker: (options) => new SharedProcess(options),
};

function position({ moduleId }: TestSpecification): number {
  return process.argv.indexOf(relative(".", moduleId));
}

/**
 * Runs the files that need their own process first, so that they do not end the shared processes. If the command line names all files, it
 * gives the order.
 */
export class OwnProcessesFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    if (files.every((file) => position(file) >= 0)) return files.toSorted((a, b) => position(a) - position(b));
    // oxlint-disable-next-line unicorn/no-array-sort -- not the method of arrays
    const sorted = await super.sort(files);
    const own = new Set(sorted.filter(({ moduleId }) => needsOwnProcess(moduleId)));
    return [...own, ...sorted.filter((file) => !own.has(file))];
  }
}
