/** `apply --schema` accepts what `createConfig` accepts, and `watch -- CMD` can reload a program. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { createConfig } from "../../../src/client/cache/index.js";
import { op } from "../../../src/client/index.js";
import { litectl } from "../../support/member.js";
import { onTerminal } from "../on-terminal.js";
import { onServers } from "./on-servers.js";

const directory = mkdtempSync(join(tmpdir(), "litectl-schema-"));
afterAll(() => rmSync(directory, { recursive: true }));

function file(name: string, content: string | Buffer): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

const schema = z.strictObject({
  perMinute: z.int().positive(),
  password: z.string().optional(),
  debug: z.boolean().default(false),
  admin: z.email().optional(),
  db: z.object({ port: z.number().optional() }).optional(),
  hosts: z.array(z.string()).optional(),
  price: z.number().multipleOf(0.01).optional(),
  store: z
    .discriminatedUnion("kind", [
      z.object({ kind: z.literal("sql"), id: z.string(), port: z.int() }),
      z.object({ kind: z.literal("2"), id: z.int(), port: z.string() }),
    ])
    .optional(),
  routes: z.object({ "/api/v1": z.number() }).optional(),
});
const jsonSchema = (target = "draft-2020-12") => JSON.stringify(z.toJSONSchema(schema, { io: "input", target }));

onServers((server) => {
  const apply = (yaml: string, ...flags: string[]) =>
    server.run("apply", "-f", file("c.yaml", yaml), "--prefix=c/", ...flags);

  it.each([
    ["perMinute: 0x1F\npassword: 0123\ndebug: yes\nhosts: [a, 1]\ndb: { port: 1 }\nroutes: { /api/v1: 2 }", ""],
    ["perMinute: 1\nprice: 19.99\nstore: { kind: sql, id: 12, port: 3 }", ""],
    ["perMinute: 1\nstore: { kind: 2, id: 12, port: 3 }", ""],
    ["perMinute: 1\nstore: { kind: file }", "store.kind: selects none"],
    ["perMinute: 1\ndb: 2026-01-01", "db: must be object"],
    ["perMinute: lots", "perMinute: must be integer"],
    ["perMinute: .inf", "perMinute: must be integer"],
    ["password: x", "perMinute: is missing"],
    ["perMinute: 1\nperMinte: 1", "perMinte: is not in the schema"],
    ["perMinute: 1\ndb: text", "db: must be object"],
    ["perMinute: 1\ndebug:", "debug: the key is blank"],
    ["perMinute: 1\nadmin: hunter2", "admin: must match"],
  ])("checks %j as createConfig does", async (yaml, problem) => {
    const { exitCode, stderr } = await apply(yaml, "--schema", file("s.json", jsonSchema()));
    expect([exitCode === 0, stderr, (await server.pairs()).length > 0]).toEqual([
      problem === "",
      expect.stringContaining(problem),
      problem === "",
    ]);
    expect(stderr).not.toContain("hunter2");
    await apply(yaml);
    const loading = createConfig(server.client, { prefix: "c/", schema }).then((config) => config.close());
    expect(
      await loading.then(
        () => true,
        () => false,
      ),
    ).toBe(problem === "");
  });

  it("checks the keys that stay too, with a draft 7 schema in UTF-16, and refuses an invalid schema", async () => {
    const flag = `--schema=${file("s.json", Buffer.from(`\ufeff${jsonSchema("draft-7")}`, "utf16le"))}`;
    await server.client.put("c/perMinute", "5");
    expect(await apply("password: x", flag)).toMatchObject({ exitCode: 0 });
    expect((await apply("password: y", flag, "--prune", "--dry-run")).stderr).toContain("perMinute: is missing");
    for (const text of ['{"properties":{"a":{"type":"text"}}}', '{"propertes":{}}', "null"])
      expect((await apply("a: 1", "--schema", file("bad.json", text))).stderr).toContain(
        "bad.json is not a valid JSON Schema",
      );
  });

  it("writes nothing if a required key is deleted during the prompt", async () => {
    await server.client.put("c/perMinute", "5");
    const files = `-f ${file("c.yaml", "password: x")} --schema ${file("s.json", jsonSchema())}`;
    const script = `trap '"$@" del c/perMinute; echo deleted' HUP; "$@" apply ${files} --prefix c/ </dev/tty & wait; wait $!`;
    const argv = ["sh", "-c", script, "sh", litectl.command, ...litectl.args, `--endpoints=${server.endpoint}`];
    const typings = [
      ["Apply this change?", "SIGHUP"],
      ["deleted", "y\n"],
    ] as const;
    expect((await onTerminal(argv, { typings })).output).toContain("perMinute: is missing");
    expect(await server.pairs()).toEqual([]);
  });

  it("watch runs its command at the start, once for all changes during a run, and after a failure", async () => {
    const gate = join(directory, "gate");
    const script = `echo "run $ETCD_WATCH_REVISION" >&2; until rm ${gate} 2>/dev/null; do sleep 0.02; done; false`;
    const flags = ["--run-at-start", "--coalesce", "--keep-going", `--endpoints=${server.endpoint}`];
    const child = spawn(
      litectl.command,
      [...litectl.args, "watch", "--prefix", "w/", ...flags, "--", "sh", "-c", script],
      { detached: true },
    );
    onTestFinished(async () => void (process.kill(-(child.pid ?? Number.NaN), "SIGKILL"), await once(child, "close")));
    const output = { stdout: "", stderr: "" };
    for (const name of ["stdout", "stderr"] as const) child[name].on("data", (data) => (output[name] += data));
    const runs = () => [...output.stderr.matchAll(/^run (\d+)/gm)].map(([, revision]) => BigInt(revision ?? 0));
    const soon = { timeout: 20_000 };
    await expect.poll(runs, soon).toHaveLength(1);
    await server.client.put("w/a", "1");
    const { header } = await server.client.txn({ then: [op.put("w/b", "1"), op.put("w/c", "x".repeat(200_000))] });
    await expect.poll(() => output.stdout, soon).toContain("x\n");
    writeFileSync(gate, "");
    await expect.poll(runs, soon).toEqual([header.revision - 2n, header.revision]);
    writeFileSync(gate, "");
    await expect.poll(() => output.stderr.match(/exit status 1/g), soon).toHaveLength(2);
    await server.client.delete({ prefix: "w/" });
    await expect.poll(runs, soon).toEqual([header.revision - 2n, header.revision, header.revision + 1n]);
  });

  it.each([
    [["--coalesce"], true, /were compacted\nran\n/],
    [["--keep-going"], false, /"big" is too large for the environment.*\nran\n/],
  ])("watch %s survives compacted history or a large value", async (flags, compacts, expected) => {
    const { header } = await server.client.put("big", "x".repeat(200_000));
    const last = await server.client.put("big", "x");
    if (compacts) await server.client.compact(last.header.revision);
    const words = [`--endpoints=${server.endpoint}`, `--rev=${header.revision}`, "--", "sh", "-c", "echo ran >&2"];
    const child = spawn(litectl.command, [...litectl.args, "watch", "big", ...flags, ...words]);
    onTestFinished(async () => void (child.kill() && (await once(child, "close"))));
    let stderr = "";
    child.stdout.resume();
    child.stderr.on("data", (data) => (stderr += data));
    await expect.poll(() => stderr, { timeout: 20_000 }).toMatch(expected);
  });

  it("watch ends if a coalesced command fails, and refuses these flags without a command", async () => {
    expect(await server.run("watch", "k", "--run-at-start", "--coalesce")).toMatchObject({ exitCode: 128 });
    const child = spawn(litectl.command, [
      ...litectl.args,
      "watch",
      "k",
      "--run-at-start",
      "--coalesce",
      `--endpoints=${server.endpoint}`,
      "--",
      "false",
    ]);
    expect((await once(child, "close"))[0]).toBe(1);
  });
});
