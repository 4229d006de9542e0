/** Processes that use the SDK exit when they are idle, and do not trust their leases after a suspension. */
import { execFile, spawn } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build } from "esbuild";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { EtcdClient } from "../../src/client/index.js";
import type { RealEtcd } from "../support/real-etcd.js";
import { onTargets, withServer } from "./on-targets.js";

const run = promisify(execFile);
let directory: string;

function quotedSourcePath(path: string): string {
  return JSON.stringify(fileURLToPath(new URL(`../../src/client/${path}`, import.meta.url)));
}

/** Bundle the SDK into a file that the test programs can load with plain Node. */
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litecd-process-"));
  const contents = `export * from ${quotedSourcePath("index.ts")}; export * from ${quotedSourcePath("concurrency/index.ts")};`;
  const stdin = { contents, resolveDir: directory, loader: "ts" } as const;
  const node = { platform: "node", target: "node20", format: "cjs", logLevel: "error" } as const;
  await build({ ...node, stdin, bundle: true, outfile: join(directory, "sdk.cjs") });
});
afterAll(async () => {
  await rm(directory, { recursive: true, force: true });
});

/** Writes a script and returns its path. `body` runs in an async function with `createClient`, `lock` and `endpoint` in scope. */
async function writeProgram(name: string, body: string): Promise<string> {
  const path = join(directory, `${name}.cjs`);
  const head = `const { createClient, lock } = require("./sdk.cjs");\nconst endpoint = process.argv[2];\n`;
  await writeFile(path, `${head}(async () => {${body}})();\n`);
  return path;
}

onTargets("a process", (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started));

  it.each<[string, string]>([
    ["was only created", "createClient({ endpoints: endpoint });"],
    ["was created and closed", "await createClient({ endpoints: endpoint }).close();"],
    [
      "was used and closed, with a lease, a watch and a lock still open",
      `const client = createClient({ endpoints: [endpoint, endpoint.replace("127.0.0.1", "localhost")], syncIntervalMs: 1000 });
         await client.leases.grant(60);
         await client.watch("k").started;
         await lock(client, "used");
         await client.close();`,
    ],
  ])("exits if its client %s", async (_what, body) => {
    const path = await writeProgram("ends", `${body} console.log("done");`);
    // If a handle stays open, the timeout kills the process and this rejects.
    expect((await run(process.execPath, [path, server.endpoint], { timeout: 10_000 })).stdout).toBe("done\n");
  });

  it("detects its lost lease and lock before acting after it was stopped for longer than the TTL", async () => {
    const path = await writeProgram("stopped", suspended);
    const child = spawn(process.execPath, [path, server.endpoint], { stdio: ["ignore", "pipe", "inherit"] });
    const ended = new Promise((resolve) => child.once("exit", resolve));
    try {
      const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
      expect((await lines.next()).value).toBe("ready");
      child.kill("SIGSTOP");
      await expect.poll(() => direct.count({ prefix: "stopped/" })).toBe(0);
      const goneAtMs = Date.now();
      child.kill("SIGCONT");
      const { ticks, put, fenced }: Report = JSON.parse((await lines.next()).value as string) as Report;
      expect(ticks.filter(({ claims }) => claims.length > 0).length).toBeGreaterThan(0);
      expect(ticks.filter(({ atMs, claims }) => atMs >= goneAtMs && claims.length > 0)).toEqual([]);
      expect(put).toEqual({ code: "LeaseLost", outcome: "not-applied" });
      expect(fenced).toBe(false);
      expect(await direct.count({ prefix: "stopped/" })).toBe(0);
      expect(await ended).toBe(0);
    } finally {
      child.kill("SIGKILL");
      await ended;
    }
  });
});

/** Output of the suspended process. `ticks` lists what it considered held at each point in time. */
interface Report {
  readonly ticks: readonly { readonly atMs: number; readonly claims: readonly string[] }[];
  /** The error from a put with the lease right after the suspension. */
  readonly put: { readonly code: string; readonly outcome: string };
  /** Whether a write under the lock's guard was applied. */
  readonly fenced: boolean;
}

/** The program's timer is due long before those of the lease, so it runs first after the suspension. */
const suspended = `
  const client = createClient({ endpoints: endpoint });
  const lease = await client.leases.grant(2);
  await client.put("stopped/lease", "1", { lease });
  const held = await lock(client, "stopped/lock", { ttl: 2 });
  const ticks = [];
  const act = async () => {
    const put = await client.put("stopped/put", "1", { lease }).catch(({ code, outcome }) => ({ code, outcome }));
    const operation = { kind: "put", key: "stopped/fenced", value: "1", options: {} };
    const { succeeded: fenced } = await client.txn({ if: [held.guard()], then: [operation] });
    console.log(JSON.stringify({ ticks, put, fenced }));
    await held.release();
    await client.close();
  };
  const timer = setInterval(() => {
    const atMs = Date.now();
    const claims = [
      ...(lease.signal.aborted ? [] : ["lease.signal"]),
      ...(lease.state === "held" ? ["lease.state"] : []),
      ...(lease.remainingMs > 0 ? ["lease.remainingMs"] : []),
      ...(held.signal.aborted ? [] : ["held.signal"]),
    ];
    ticks.push({ atMs, claims });
    if (ticks.length === 3) console.log("ready");
    if (claims.length > 0) return;
    clearInterval(timer);
    void act();
  }, 20);
`;
