/**
 * Measures the tools that look into a large store: `tree --sort history` on a million keys with 900-byte values, each written twice, and
 * `get --from-snapshot` on its snapshot of about 2 GB. LITECD_BENCH_KEYS sets the number of keys.
 */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { bytes, createClient, op } from "../../src/client/index.js";
import { Member, type Program } from "../../test/support/member.js";
import { nthKey } from "../keyspace.js";
import type { Row } from "../report.js";
import type { Progress } from "../rounds.js";
import type { Contender } from "../runtimes.js";
import { flags } from "../server-under-test.js";
import { setting } from "../settings.js";

const keys = setting("LITECD_BENCH_KEYS", 1_000_000, { min: 5000, multipleOf: 5000 });
const [valueBytes, putsPerTransaction] = [900, 100];

/** `litectl` is the same program for all servers. */
export async function inspectRows(servers: readonly Contender[], litectl: Program, progress: Progress): Promise<Row[]> {
  const rows = new Map<string, Row & { samples: number[][] }>();
  for (const { name: server, program } of servers) {
    const record = (name: string, unit: Row["unit"], value: number): void => {
      rows.set(name, { name, unit, samples: [...(rows.get(name)?.samples ?? []), [value]] });
      progress(`${name}: ${server} ${value.toFixed(2)} ${unit}`);
    };
    const directory = await mkdtemp(join(tmpdir(), "inspect-"));
    await using member = await Member.create(program, flags);
    await member.start();
    await fill(member.endpoint);
    const run = async (argv: readonly string[], expected: string): Promise<number> => {
      const startMs = performance.now();
      const { stdout } = await promisify(execFile)(litectl.command, [
        ...litectl.args,
        ...argv,
        `--endpoints=${member.endpoint}`,
      ]);
      if (!stdout.includes(expected)) throw new Error(`${argv.join(" ")} did not print ${expected}: ${stdout}`);
      return (performance.now() - startMs) / 1000;
    };
    // etcd sends nothing for minutes while it prepares the replay of such a history.
    const count = ["tree", "--sort=history", "-w=json", "--command-timeout=30m"];
    record(`count of ${keys} keys and their history`, "s", await run(count, `"changes":${2 * keys}`));
    const snapshot = join(directory, "snapshot.db");
    await run(["snapshot", "save", snapshot], "saved");
    await member.end("SIGKILL");
    record("size of the snapshot", "GB", (await stat(snapshot)).size / 1e9);
    const from = [`--from-snapshot=${snapshot}`, `--temp-dir=${directory}`];
    for (const name of ["first", "second"])
      record(`${name} get from the snapshot`, "s", await run(["get", nthKey(0), "--keys-only", ...from], nthKey(0)));
    record("the same count in the snapshot", "s", await run([...count, ...from], `"changes":${2 * keys}`));
    await rm(directory, { recursive: true });
  }
  return [...rows.values()];
}

async function fill(endpoint: string): Promise<void> {
  await using client = createClient({ endpoints: endpoint, timeoutMs: 120_000 });
  let next = 0;
  const write = async (): Promise<void> => {
    for (;;) {
      if (next >= 2 * keys) return;
      const puts = Array.from({ length: putsPerTransaction }, () =>
        op.put(nthKey(next++ % keys), randomBytes(valueBytes)),
      );
      await client.as(bytes).txn({ then: puts });
    }
  };
  await Promise.all(Array.from({ length: 8 }, write));
}
