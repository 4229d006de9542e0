/** Runs the real etcdctl against a litecd cluster. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { vi } from "vitest";
import { realEtcdDirectory } from "../support/real-etcd.js";

export interface EtcdctlResult {
  readonly code: number;
  readonly out: string;
  /** The last line of stderr, which is etcdctl's error. Earlier lines are its client's log. */
  readonly problem: string;
}

/** Runs etcdctl against the endpoints. Does not reject on a nonzero exit code. */
export function etcdctl(endpoints: readonly string[], ...args: readonly string[]): Promise<EtcdctlResult> {
  const argv = ["--endpoints", endpoints.join(","), ...args];
  const options = { env: { PATH: process.env["PATH"] }, timeout: 30_000 };
  return new Promise((resolve) => {
    execFile(join(realEtcdDirectory, "etcdctl"), argv, options, (error, stdout, stderr) => {
      const problem = stderr.trimEnd().split("\n").at(-1) ?? "";
      resolve({ code: typeof error?.code === "number" ? error.code : error === null ? 0 : 1, out: stdout, problem });
    });
  });
}

/** Retries a command until it succeeds and returns its output. The cluster refuses some changes shortly after another. */
export function retryEtcdctl(endpoints: readonly string[], ...args: readonly string[]): Promise<string> {
  const attempt = async (): Promise<string> => {
    const { code, out, problem } = await etcdctl(endpoints, ...args);
    if (code !== 0) throw new Error(`etcdctl ${args.join(" ")}: ${problem}`);
    return out;
  };
  return vi.waitFor(attempt, { timeout: 15_000, interval: 300 });
}
