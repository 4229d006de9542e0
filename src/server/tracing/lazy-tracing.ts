/** Loads the tracing module and its gRPC client only if tracing is enabled. */
import type { TracingConfig } from "../config/config.js";
import type { Tracing, TracingOptions } from "./tracing.js";

export async function openTracing(
  config: TracingConfig | undefined,
  options: Omit<TracingOptions, "config">,
): Promise<Tracing | undefined> {
  if (config === undefined) return undefined;
  const { Tracing: Loaded } = await import("./tracing.js");
  return new Loaded({ ...options, config });
}
