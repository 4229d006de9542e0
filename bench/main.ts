/**
 * `npm run bench`: litecd on several runtimes and a real etcd under the same loads in the same run, alone and in clusters of three;
 * `-- cluster` does the clusters alone. `-- large` measures a store of 10 GB, `-- failover` what failures cost, `-- sdk` our SDK beside
 * microsoft/etcd3, `-- start` what it costs to start, `-- times` what it costs to know when revisions were made, and `-- console` how soon
 * a browser shows a cluster.
 * LITECD_TEST_ETCD names another etcd than that of the tests. LITECD_BENCH_RUNTIMES names other runtimes.
 */
import { UsageError } from "./settings.js";

try {
  // Settings are read when it is loaded, and may be wrong.
  const { bench } = await import("./chapters.js");
  console.log(await bench(process.argv.slice(2)));
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exitCode = 2;
}
