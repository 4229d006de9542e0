/** Runs the real etcdctl, for tests that compare litectl with it. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { writeStdin } from "../support/write-stdin.js";
import type { Captured } from "./captured.js";

/** Runs etcdctl with only PATH and `env` in its environment. Rejects only if it cannot be started or is killed by a signal. */
export function etcdctl(
  argv: readonly string[],
  { env = {}, input = "" }: { readonly env?: Readonly<Record<string, string>>; readonly input?: string } = {},
): Promise<Captured> {
  return new Promise((resolve, reject) => {
    const all = { env: { PATH: process.env["PATH"], ...env } };
    const child = execFile(join(realEtcdDirectory, "etcdctl"), argv, all, (error, stdout, stderr) => {
      if (error !== null && typeof error.code !== "number") return reject(error);
      resolve({ exitCode: typeof error?.code === "number" ? error.code : 0, stdout, stderr });
    });
    writeStdin(child, input);
  });
}

/** Removes log lines from stderr, since scripts do not rely on them in either program. */
export function withoutLogs({ exitCode, stdout, stderr }: Captured): Captured {
  const lines = stderr.split("\n").filter((line) => !line.startsWith('{"level"') && !line.startsWith("stty: "));
  return { exitCode, stdout, stderr: lines.join("\n") };
}
