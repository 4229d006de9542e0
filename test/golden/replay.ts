/** Runs the replayer of the golden transcripts and reads its verdict on each scenario. */
import { spawn } from "node:child_process";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type Transcript, writeTranscripts } from "./transcripts.js";

/** What stands for etcdctl and etcd in one replay; each is split the way a shell would. */
export interface Replay {
  /** The replayer itself, a program for Python. */
  readonly replayer: string;
  /** What to replay, begun in this order. */
  readonly transcripts: readonly Transcript[];
  readonly ctl: string;
  readonly server: string;
  /** A trusted etcdctl for the replayer's own questions. */
  readonly referenceCtl: string;
  /** Scenarios under way at a time; those with several members go one by one all the same. */
  readonly jobs: number;
  /** First of the ports for clusters: the replayer finds free ones, but two replayers must not look in the same place. */
  readonly portBase: number;
  /** Stretches the transcripts' waits. */
  readonly slow: number;
}

/** How one scenario went. `detail` holds the differences of a failed one. */
export interface Verdict {
  readonly outcome: "passed" | "failed" | "skipped";
  readonly detail: string;
}

/** Resolves to a verdict for every scenario that the replayer reports. */
export async function replay(asked: Replay): Promise<Map<string, Verdict>> {
  const scratch = await mkdtemp(join(tmpdir(), "litecd-golden-"));
  try {
    const golden = join(scratch, "golden");
    await mkdir(golden);
    await writeTranscripts(golden, asked.transcripts);
    const folders = ["--golden", golden, "--work", join(scratch, "work")];
    const { code, lines, problems } = await run([asked.replayer, ...argumentsOf(asked), ...folders]);
    const verdicts = readVerdicts(lines);
    // 0: all passed, 1: some failed. Anything else, or no verdict at all, is the replayer's own failure.
    if (code !== 0 && code !== 1) throw new Error(`the replayer ended with ${code}:\n${problems}`);
    if (verdicts.size === 0) throw new Error(`the replayer judged no scenario:\n${lines.join("\n")}\n${problems}`);
    return verdicts;
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

function argumentsOf({ ctl, server, referenceCtl, jobs, portBase, slow }: Replay): string[] {
  const options = {
    "--ctl": ctl,
    // litectl has etcdutl's commands below `utl`.
    "--utl": `${ctl} utl`,
    "--server-cmd": server,
    "--ref-ctl": referenceCtl,
    "--slow": String(slow),
    "--jobs": String(jobs),
    "--port-base": String(portBase),
  };
  return Object.entries(options).flat();
}

interface Ended {
  readonly code: number | null;
  readonly lines: readonly string[];
  /** What it wrote to stderr. */
  readonly problems: string;
}

async function run(args: readonly string[]): Promise<Ended> {
  // The resident litectl and litecd each serve many scenarios at once. With the CPU share of a single process they stall for seconds.
  const child = spawn("nice", ["-n", "8", "python3", ...args], { stdio: ["ignore", "pipe", "pipe"] });
  let problems = "";
  child.stderr.on("data", (chunk: Buffer) => {
    problems += chunk.toString();
  });
  const ended = new Promise<number | null>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", resolve);
  });
  const lines: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) lines.push(line);
  return { code: await ended, lines, problems };
}

/** Reads `ok NAME …`, `FAIL NAME` with the indented lines that follow, and `skip NAME …`. */
export function readVerdicts(lines: readonly string[]): Map<string, Verdict> {
  const verdicts = new Map<string, Verdict>();
  let failing: string | undefined;
  for (const line of lines) {
    const [, word, name, rest] = /^(ok|FAIL|skip)\s+(\S+)(.*)$/.exec(line) ?? [];
    if (word === undefined || name === undefined) {
      const verdict = failing === undefined ? undefined : verdicts.get(failing);
      if (failing !== undefined && verdict !== undefined && line.startsWith("  ")) {
        verdicts.set(failing, { ...verdict, detail: `${verdict.detail}\n${line}` });
      }
      continue;
    }
    failing = word === "FAIL" ? name : undefined;
    const outcome = word === "ok" ? "passed" : word === "FAIL" ? "failed" : "skipped";
    verdicts.set(name, { outcome, detail: (rest ?? "").trim() });
  }
  return verdicts;
}
