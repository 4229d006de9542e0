/** Everything that `npm run man` generates: man pages, Markdown reference pages and the sample config file. */
export { sampleConfig } from "./sample-config.js";

import { loadConfig } from "../../src/cli/program.js";
import { cliPage } from "../reference/cli.js";
import { metricsPage } from "../reference/metrics.js";
import { serverFlagsPage } from "../reference/server-flags.js";
import { litecdPage } from "./litecd.js";
import { litectlPages } from "./litectl.js";

/** By file name in man/. */
export async function manPages(): Promise<ReadonlyMap<string, string>> {
  return new Map([["litecd.8", litecdPage()], ...(await litectlPages(await loadConfig()))]);
}

/** By file name in docs/reference/. */
export async function referencePages(): Promise<ReadonlyMap<string, string>> {
  return new Map([
    ["server-flags.md", serverFlagsPage()],
    ["cli.md", await cliPage(await loadConfig())],
    ["metrics.md", metricsPage()],
  ]);
}
