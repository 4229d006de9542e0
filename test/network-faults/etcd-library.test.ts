/**
 * Writes with short deadlines through etcd's Go client (clientv3), which retries errors that it considers transient. Nightly only, because
 * compiling the client takes half a minute.
 */
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { Cluster } from "../support/cluster.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { isInPath } from "../support/programs.js";

const run = promisify(execFile);
const goPath = "/usr/share/gocode";

function findSkipReason(): string | undefined {
  if (!isInPath("go")) return "go is not in the PATH";
  return existsSync(`${goPath}/src/go.etcd.io/etcd/clientv3`) ? undefined : "golang-etcd-server-dev is not installed";
}

const reason = findSkipReason();
const title = reason === undefined ? "etcd's Go client" : `etcd's Go client (skipped: ${reason})`;
describe.skipIf(reason !== undefined)(title, () => {
  let directory: string;
  let program: string;

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "litecd-writes-"));
    program = join(directory, "writes");
    const env = { ...process.env, GO111MODULE: "off", GOPATH: goPath, GOCACHE: join(directory, "cache") };
    await run("go", ["build", "-o", program, fileURLToPath(new URL("callers/writes.go", import.meta.url))], { env });
  }, 900_000);

  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  onClusterTargets("with three members", ({ program: server, flags }) => {
    it("writes no key twice, however many deadlines expire", async () => {
      await using cluster = await Cluster.start({ program: server, size: 3, flags });
      const { stdout } = await run(program, [cluster.endpoints.join(), "3000"], { maxBuffer: 1 << 30 });
      const [keys = 0, late = 0] = stdout.split(" ").map(Number);
      expect(Math.min(late, keys - late)).toBeGreaterThanOrEqual(3000);
      await using client = createClient({ endpoints: cluster.endpoints });
      const { kvs } = await client.list({ prefix: "writes/" });
      expect(kvs.length).toBeGreaterThanOrEqual(keys - late);
      expect(kvs.filter(({ version }) => version !== 1)).toEqual([]);
    });
  });
});
