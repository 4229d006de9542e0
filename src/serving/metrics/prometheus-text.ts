/** Renders all instruments and process metrics in the Prometheus text format. Loaded on the first scrape. */
import { readdirSync } from "node:fs";
import { collectDefaultMetrics, Registry } from "prom-client";
import { openFilesMax } from "../../runtime/os-integration.js";
import type { Metric } from "./definitions.js";

/** Shared by all servers in the process, because the metrics library's process collectors cannot be stopped. */
let processRegistry: Registry | undefined;

/** Renders the metrics that have at least one sample, followed by process metrics, in Prometheus text format 0.0.4. */
export async function renderMetrics(metrics: readonly Metric[]): Promise<string> {
  const registry = new Registry();
  for (const metric of [...metrics, ...openFiles()]) {
    const values = metric.instrument.samples({});
    if (values.length === 0) continue; // like etcd, omit families with no series
    registry.registerMetric(adapt(metric, values));
  }
  processRegistry ??= startProcessRegistry();
  return `${await registry.metrics()}${await processRegistry.metrics()}`;
}

type Adapted = Parameters<Registry["registerMetric"]>[0];

/** Wraps a metric for the library, which needs only its name and a getter for its values. */
function adapt(metric: Metric, samples: ReturnType<Metric["instrument"]["samples"]>): Adapted {
  const { name, help, type } = metric;
  const values = samples.map(({ suffix, labels, value }) => ({ metricName: `${name}${suffix}`, labels, value }));
  return { name, get: () => ({ name, help, type, values, aggregator: "sum" }) } as unknown as Adapted;
}

function startProcessRegistry(): Registry {
  const register = new Registry();
  collectDefaultMetrics({ register });
  // Remove the library's redundant metrics. `nodejs_active_resources` reports the same information.
  for (const kind of ["handles", "requests"]) {
    register.removeSingleMetric(`nodejs_active_${kind}`);
    register.removeSingleMetric(`nodejs_active_${kind}_total`);
  }
  register.removeSingleMetric("nodejs_active_resources_total");
  return register;
}

/** Returns the file descriptor metrics under etcd's names. Available only on Linux. */
function openFiles(): readonly Metric[] {
  const limit = openFilesMax();
  return limit === undefined ? [] : openFileMetrics(readdirSync("/proc/self/fd").length, limit);
}

export function openFileMetrics(used: number, limit: number): readonly Metric[] {
  return [
    fileGauge("os_fd_used", "Number of open file descriptors.", used),
    fileGauge("os_fd_limit", "Maximum number of open file descriptors.", limit),
  ];
}

function fileGauge(name: string, help: string, value: number): Metric {
  return { name, help, type: "gauge", instrument: { samples: (labels) => [{ suffix: "", labels, value }] } };
}
