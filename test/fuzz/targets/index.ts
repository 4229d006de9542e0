/**
 * All fuzz targets: every parser of input from a client, a peer or a file. Each is loaded separately, so that the fuzzer does not scan the
 * counters of code that the target does not use.
 */
import type { Target } from "../target.js";

const loaders: Readonly<Record<string, () => Promise<Target>>> = {
  command: async () => (await import("./command.js")).command,
  requests: async () => (await import("./requests.js")).requests,
  http2: async () => (await import("./http2.js")).http2,
  frames: async () => (await import("./frames.js")).frames,
  hpack: async () => (await import("./hpack.js")).hpack,
  peer: async () => (await import("./peer.js")).peer,
  ranges: async () => (await import("./ranges.js")).ranges,
  txn: async () => (await import("./txn.js")).txn,
  bbolt: async () => (await import("./bbolt.js")).bbolt,
  gateway: async () => (await import("./gateway.js")).gateway,
  import: async () => (await import("./import.js")).importLines,
  config: async () => (await import("./config.js")).config,
};

export const targetNames: readonly string[] = Object.keys(loaders);

/** Throws if there is no target with this name. */
export async function loadTarget(name: string): Promise<Target> {
  const load = loaders[name];
  if (load === undefined) throw new Error(`unknown fuzz target ${name}; available targets: ${targetNames.join(", ")}`);
  return load();
}
