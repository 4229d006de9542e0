/** The real etcdctl, for tests that compare with it. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { feed } from "../support/feed.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import type { Captured } from "./captured.js";

/** Runs a command line with nothing in the environment but `env`. Rejects only if the program cannot be started. */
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
    feed(child, input);
  });
}

/** What scripts compare: log lines are no part of it, in either program. */
export function words({ exitCode, stdout, stderr }: Captured): Captured {
  const lines = stderr.split("\n").filter((line) => !line.startsWith('{"level"') && !line.startsWith("stty: "));
  return { exitCode, stdout, stderr: lines.join("\n") };
}
