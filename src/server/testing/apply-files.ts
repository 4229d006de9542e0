/** Implements `TestServer.apply` with the readers and the writer of `litectl apply`. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { detectFormat } from "../../admin/config/detect-format.js";
import { Planner } from "../../admin/config/plan.js";
import { readConfig } from "../../admin/config/read-config.js";
import type { ConfigSource } from "../../admin/config/read-file.js";
import { parseReadOptions } from "../../admin/config/read-options.js";
import { defaultRequestBytesMax, divide, PlanWriter } from "../../admin/config/write-plan.js";
import { endsInName } from "../../base/keys/keys.js";
import { optionNames } from "../../base/option-names.js";
import type { EtcdClient } from "../../client/index.js";
import type { ApplyOptions, TestServer } from "./types.js";

const known = optionNames<ApplyOptions>()("server.apply()", ["prefix", "prune", "layout", "depth"]);

export async function applyFiles(
  client: EtcdClient,
  ...[files, options = {}]: Parameters<TestServer["apply"]>
): Promise<void> {
  known.check(options);
  const { prefix: name = "", prune: prunes = false, layout = "", depth = "" } = options;
  if (endsInName(name)) throw new TypeError('the prefix must end in a separator, such as { prefix: "/config/" }');
  const [prefix, reading] = [Buffer.from(name), { ...parseReadOptions({ layout, depth: String(depth) }), prunes }];
  const { entries } = await readConfig(await Promise.all([files].flat().map(openSource)), prefix, reading);
  if (prunes && entries.length === 0) throw new Error("there are no keys to apply, so prune would delete every key");
  const cluster = { client, deadline: () => ({ timeoutMs: 30_000 }), longDeadline: () => ({ timeoutMs: 30_000 }) };
  const planner = new Planner(cluster, entries, { prefix, prunes, isTraefik: reading.isTraefik });
  for await (const _ of planner.run());
  const division = await divide(cluster, planner.steps, defaultRequestBytesMax);
  await new PlanWriter(cluster, division, planner.revision).run(new AbortController().signal);
}

async function openSource(file: string | URL): Promise<ConfigSource> {
  const name = typeof file === "string" ? file : fileURLToPath(file);
  const chunks = (): AsyncIterable<Uint8Array> => createReadStream(name);
  const format = (await stat(name)).isDirectory() ? "dir" : await detectFormat(name, chunks());
  return { name, format: format ?? "jsonl", isRecognized: format !== undefined, chunks };
}
