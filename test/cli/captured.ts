/** Runs litectl in the test process and captures its output. */
import { vi } from "vitest";
import { runCommandLine } from "../../src/cli/program.js";
import { config } from "./oclif-config.js";

export interface Captured {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Removes the signal listeners that a command added. Commands expect the process to exit, but the test process continues. */
function removeNewSignalListeners(before: ReadonlyMap<string, readonly unknown[]>): void {
  for (const [name, known] of before) {
    for (const listener of process.listeners(name as "SIGINT")) {
      if (!known.includes(listener)) process.off(name, listener);
    }
  }
}

/** Captures what `work` writes to stdout and stderr, as text. */
export async function captureOutput<T>(work: () => Promise<T>): Promise<{ result: T; stdout: string; stderr: string }> {
  const { result, stdout, stderr } = await captureBytes(work);
  return { result, stdout: stdout.toString(), stderr: stderr.toString() };
}

/** Captures what `work` writes to stdout and stderr, as bytes. */
async function captureBytes<T>(work: () => Promise<T>): Promise<{ result: T; stdout: Buffer; stderr: Buffer }> {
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

/** Runs litectl with `env` added to the environment. The contexts of the user who runs the tests are not visible. */
export async function litectl(argv: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Captured> {
  const { exitCode, stdout, stderr } = await litectlBytes(argv, env);
  return { exitCode, stdout: stdout.toString(), stderr: stderr.toString() };
}

/** Like {@link litectl}, but returns the output as bytes. */
export async function litectlBytes(argv: readonly string[], env: Readonly<Record<string, string>>) {
  const before = { ...process.env };
  Object.assign(process.env, { XDG_CONFIG_HOME: "/dev/null" }, env);
  const signalListeners = new Map((["SIGINT", "SIGTERM"] as const).map((name) => [name, process.listeners(name)]));
  try {
    const { result: exitCode, ...written } = await captureBytes(() => runCommandLine(config, argv));
    return { exitCode, ...written };
  } finally {
    removeNewSignalListeners(signalListeners);
    for (const name of Object.keys(process.env)) if (!(name in before)) delete process.env[name];
    Object.assign(process.env, before);
  }
}
