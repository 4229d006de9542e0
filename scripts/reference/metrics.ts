/** The reference page for a member's metrics. */

import { CallMetrics } from "../../src/serving/grpc/metrics.js";
import { addBackupMetrics } from "../../src/serving/metrics/backup.js";
import { addBuildInfo } from "../../src/serving/metrics/build-info.js";
import { addClientMetrics } from "../../src/serving/metrics/clients.js";
import { createMetrics, type Metric } from "../../src/serving/metrics/definitions.js";
import { openFileMetrics } from "../../src/serving/metrics/prometheus-text.js";
import { blocks, code, page, table, text } from "./markdown.js";

/** A metric is listed under the first prefix that matches its name. */
const sections: readonly (readonly [prefix: string, title: string])[] = [
  ["litecd_backup_", "Continuous backup (only with `--backup-url`)"],
  ["litecd_", "litecd only"],
  ["etcd_server_", "Server"],
  ["etcd_disk_", "Disk"],
  ["etcd_mvcc_", "Key-value store"],
  ["etcd_network_", "Network"],
  ["etcd_debugging_", "Debugging"],
  ["grpc_", "gRPC"],
  ["", "Other"],
];

const introduction = `A member serves these metrics at \`/metrics\`. Those that etcd also has keep etcd's names, types, labels and buckets. A metric with
labels appears once it has a value. The member also serves the standard \`process_*\` and \`nodejs_*\` metrics.

See [monitoring](../guides/monitoring.md) for scraping and alerts, [proxies](../guides/proxies.md#monitor-the-proxy) for the metrics of the gRPC proxy, and
[differences from etcd](differences-from-etcd.md#metrics) for the metrics that litecd does not have.`;

export function metricsPage(): string {
  const metrics = createMetrics();
  addBuildInfo(metrics);
  addBackupMetrics(metrics);
  addClientMetrics(metrics);
  // The constructor registers the gRPC metrics.
  void new CallMetrics([], metrics, "extensive");
  const all = [...metrics.all(), ...openFileMetrics(0, 0)].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const tables = sections.map((section) => {
    const rows = all.filter(({ name }) => sections.find(([prefix]) => name.startsWith(prefix)) === section);
    return blocks(`## ${section[1]}`, table(["metric", "type", "labels", "description"], rows.map(metricRow)));
  });
  return page("Metrics", introduction, ...tables);
}

function metricRow({ name, type, labels = [], help }: Metric): readonly string[] {
  return [code(name), type, labels.map(code).join(", "), text(help)];
}
