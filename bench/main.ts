/**
 * `npm run bench`: compares litecd on several runtimes with etcd under the same loads, with one member and with three. An argument selects
 * another benchmark:
 *
 * - `kubernetes`: only the changes of a Kubernetes API server, on three members with TLS
 * - `cluster`: only the three-member workloads
 * - `low-rate`, `burst`: only the three members at 20 puts per second, or under a burst of large puts
 * - `writes`: only the write path, with one member and with three
 * - `reads`: only gets, ranges and watches, with one member
 * - `large`: a store of 10 GB
 * - `chart`: memory of a full store, compared with the Helm chart's limits
 * - `failover`: the cost of failures
 * - `sdk`: the SDK, compared with microsoft/etcd3
 * - `recipes`: the SDK's work queue, and a contended counter
 * - `restore`: `litectl backup restore` of 1 GB and a million later puts
 * - `start`: startup time
 * - `apply`: `litectl apply`, compared with `litectl import`
 * - `inspect`: counting a million keys with their history, and opening a snapshot of 2 GB
 * - `times`: the cost of revision timestamps
 * - `backup`: the cost of continuous backup
 * - `clients`: the cost of counting clients, for two builds in LITECD_BENCH_RUNTIMES
 * - `console`: the web console in a browser
 * - `proxy`: the gRPC proxy
 *
 * LITECD_TEST_ETCD overrides the etcd that the tests use. LITECD_BENCH_RUNTIMES overrides the runtimes.
 */
import { UsageError } from "./settings.js";

try {
  // Imported here because the module reads the settings on load and throws if one is invalid.
  const { bench } = await import("./benchmarks.js");
  console.log(await bench(process.argv.slice(2)));
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exitCode = 2;
}
