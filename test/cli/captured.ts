/** Runs a command line in this process and catches what it writes. */
import { vi } from "vitest";
import { exitCodeOf } from "../../src/cli/program.js";

export interface Captured {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Stops commands that listen to signals until their process ends, because here the process goes on. */
function forgetSignalsHeardSince(before: ReadonlyMap<string, readonly unknown[]>): void {
  for (const [name, known] of before) {
    for (const listener of process.listeners(name as "SIGINT")) {
      if (!known.includes(listener)) process.off(name, listener);
    }
  }
}

/** Catches what `work` writes to the standard streams, as text. */
export async function listening<T>(work: () => Promise<T>): Promise<{ result: T; stdout: string; stderr: string }> {
  const { result, stdout, stderr } = await catching(work);
  return { result, stdout: stdout.toString(), stderr: stderr.toString() };
}

/** Catches the bytes that `work` writes to the standard streams. */
async function catching<T>(work: () => Promise<T>): Promise<{ result: T; stdout: Buffer; stderr: Buffer }> {
  const written = { stdout: [] as Buffer[], stderr: [] as Buffer[] };
  const spies = (["stdout", "stderr"] as const).map((name) =>
    vi.spyOn(process[name], "write").mockImplementation((data, encodingOrDone, done) => {
      written[name].push(Buffer.from(data));
      const callback = typeof encodingOrDone === "function" ? encodingOrDone : done;
      callback?.();
      return true;
    }),
  );
  try {
    const result = await work();
    return { result, stdout: Buffer.concat(written.stdout), stderr: Buffer.concat(written.stderr) };
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
}

/** The environment is scrubbed of ETCDCTL_* variables, and of the contexts of whoever runs the tests, except for `env`. */
export async function litectl(argv: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Captured> {
  const { exitCode, stdout, stderr } = await litectlBytes(argv, env);
  return { exitCode, stdout: stdout.toString(), stderr: stderr.toString() };
}

/** {@link litectl}, with the bytes as they are. */
export async function litectlBytes(argv: readonly string[], env: Readonly<Record<string, string>>) {
  const before = { ...process.env };
  Object.assign(process.env, { XDG_CONFIG_HOME: "/dev/null" }, env);
  const heard = new Map((["SIGINT", "SIGTERM"] as const).map((name) => [name, process.listeners(name)]));
  try {
    const { result: exitCode, ...written } = await catching(() => exitCodeOf(argv));
    return { exitCode, ...written };
  } finally {
    forgetSignalsHeardSince(heard);
    for (const name of Object.keys(process.env)) if (!(name in before)) delete process.env[name];
    Object.assign(process.env, before);
  }
}
