/** Runs the golden transcript replayer and parses its verdict for each scenario. */
import { spawn } from "node:child_process";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type Transcript, writeTranscripts } from "./transcripts.js";

/** Options of one replay. The replayer splits `ctl` and `server`, which replace etcdctl and etcd, as a shell would. */
export interface ReplayOptions {
  /** Path of the replayer, a Python script. */
  readonly replayer: string;
  /** Transcripts to replay, started in this order. */
  readonly transcripts: readonly Transcript[];
  readonly ctl: string;
  readonly server: string;
  /** A trusted etcdctl for the replayer's own requests. */
  readonly referenceCtl: string;
  /** Number of concurrent scenarios. Multi-member scenarios still run one at a time. */
  readonly jobs: number;
  /** First port for clusters. The replayer searches for free ports from here, so concurrent replayers need separate ranges. */
  readonly portBase: number;
  /** Multiplier for the transcripts' waits. */
  readonly slow: number;
}

/** Result of one scenario. For a failure, `detail` has the diff. */
export interface Verdict {
  readonly outcome: "passed" | "failed" | "skipped";
  readonly detail: string;
}

/** Resolves to a verdict for every scenario that the replayer reports. */
export async function replay(config: ReplayOptions): Promise<Map<string, Verdict>> {
  const scratch = await mkdtemp(join(tmpdir(), "litecd-golden-"));
  try {
    const golden = join(scratch, "golden");
    await mkdir(golden);
    await writeTranscripts(golden, config.transcripts);
    const folders = ["--golden", golden, "--work", join(scratch, "work")];
    const { code, lines, stderr } = await run([config.replayer, ...replayerArgs(config), ...folders]);
    const verdicts = readVerdicts(lines);
    // Exit code 0 means that all passed, and 1 that some failed. Any other code, or no verdicts, means that the replayer itself failed.
    if (code !== 0 && code !== 1) throw new Error(`the replayer exited with code ${code}:\n${stderr}`);
    if (verdicts.size === 0) throw new Error(`the replayer reported no scenarios:\n${lines.join("\n")}\n${stderr}`);
    return verdicts;
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

function replayerArgs({ ctl, server, referenceCtl, jobs, portBase, slow }: ReplayOptions): string[] {
  const options = {
    "--ctl": ctl,
    // litectl provides etcdutl's commands under `utl`.
    "--utl": `${ctl} utl`,
    "--server-cmd": server,
    "--ref-ctl": referenceCtl,
    "--slow": String(slow),
    "--jobs": String(jobs),
    "--port-base": String(portBase),
  };
  return Object.entries(options).flat();
}

interface ProcessResult {
  readonly code: number | null;
  readonly lines: readonly string[];
  readonly stderr: string;
}

async function run(args: readonly string[]): Promise<ProcessResult> {
  // The resident litectl and litecd each serve many scenarios at once, and stall for seconds unless the replayer has a lower priority.
  const child = spawn("nice", ["-n", "8", "python3", ...args], { stdio: ["ignore", "pipe", "pipe"] });
  let stderr = "";
  child.stderr.on("data", (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  const exited = new Promise<number | null>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", resolve);
  });
  const lines: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) lines.push(line);
  return { code: await exited, lines, stderr };
}

/** Parses `ok NAME …`, `skip NAME …`, and `FAIL NAME` with the indented lines that follow it. */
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
