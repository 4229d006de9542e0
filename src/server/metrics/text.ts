/** A scrape: all instruments and numbers of the process, as Prometheus text. Loaded at the first one. */
import { readdirSync } from "node:fs";
import { collectDefaultMetrics, Registry } from "prom-client";
import { openFilesMax } from "../runtime/process.js";
import type { Metric } from "./definitions.js";

/** One for the process, however many servers it holds: what the library starts to observe it is never stopped. */
let processRegistry: Registry | undefined;

/** The Prometheus text format, version 0.0.4: all of `metrics` with at least one value, then the process's own. */
export async function renderMetrics(metrics: readonly Metric[]): Promise<string> {
  const registry = new Registry();
  for (const metric of [...metrics, ...openFiles()]) {
    const values = metric.instrument.samples({});
    if (values.length === 0) continue; // as etcd does: a family without children is not shown at all
    registry.registerMetric(adapt(metric, values));
  }
  processRegistry ??= startProcessRegistry();
  return `${await registry.metrics()}${await processRegistry.metrics()}`;
}

type Adapted = Parameters<Registry["registerMetric"]>[0];

/** To print a metric the library needs only its name and, at the scrape, its values. */
function adapt(metric: Metric, samples: ReturnType<Metric["instrument"]["samples"]>): Adapted {
  const { name, help, type } = metric;
  const values = samples.map(({ suffix, labels, value }) => ({ metricName: `${name}${suffix}`, labels, value }));
  return { name, get: () => ({ name, help, type, values, aggregator: "sum" }) } as unknown as Adapted;
}

function startProcessRegistry(): Registry {
  const register = new Registry();
  collectDefaultMetrics({ register });
  // The library's older forms of nodejs_active_resources.
  for (const kind of ["handles", "requests"]) {
    register.removeSingleMetric(`nodejs_active_${kind}`);
    register.removeSingleMetric(`nodejs_active_${kind}_total`);
  }
  register.removeSingleMetric("nodejs_active_resources_total");
  return register;
}

/** Open files, under etcd's names. Only Linux has the numbers; elsewhere there are none. */
function openFiles(): readonly Metric[] {
  const limit = openFilesMax();
  return limit === undefined ? [] : openFileMetrics(readdirSync("/proc/self/fd").length, limit);
}

export function openFileMetrics(used: number, limit: number): readonly Metric[] {
  return [
    fileGauge("os_fd_used", "Open file descriptors.", used),
    fileGauge("os_fd_limit", "Limit of open file descriptors.", limit),
  ];
}

function fileGauge(name: string, help: string, value: number): Metric {
  return { name, help, type: "gauge", instrument: { samples: (labels) => [{ suffix: "", labels, value }] } };
}
