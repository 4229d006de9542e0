/** The examples do what they say at their top. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { EtcdClient } from "../../src/client/index.js";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";
import { Program } from "./program.js";

let server: TestServer;
let client: EtcdClient;
let programs: Program[];

beforeEach(async () => {
  server = await startTestServer();
  client = server.client();
  programs = [];
});
afterEach(async () => {
  await Promise.all(programs.map((program) => program.kill()));
  await server.close();
});

function start(name: string, ...args: string[]): Program {
  const program = new Program(name, args, [server.endpoint]);
  programs.push(program);
  return program;
}

/** A command that ends by itself. */
async function run(name: string, ...args: string[]): Promise<{ readonly status: unknown; readonly said: string }> {
  const program = start(name, ...args);
  return { status: await program.ended(), said: program.lines.join("\n") };
}

async function portOf(program: Program): Promise<string> {
  return (await program.says(/^listening on \d+/)).replace("listening on ", "");
}

describe("the service registry", () => {
  it("has who is well: the ill leave, the recovered come back, and the dead go", async () => {
    const [first, second] = [
      start("service-registry", "serve", "shop", "1.4.0"),
      start("service-registry", "serve", "shop", "1.5.0"),
    ];
    await Promise.all([first, second].map((one) => one.says(/^well: registered/)));
    const [address = ""] = /http\S+/.exec(await first.says(/^serving at/)) ?? [];
    const watcher = start("service-registry", "watch");
    await Promise.all([watcher.says(/^\+ shop 1\.4\.0 at/), watcher.says(/^\+ shop 1\.5\.0 at/)]);

    await fetch(`${address}/ill`, { method: "POST" });
    await watcher.says(/^- shop 1\.4\.0 at/);
    const before = watcher.lines.length;
    await fetch(`${address}/well`, { method: "POST" });
    await watcher.says(/^\+ shop 1\.4\.0 at/, before);

    await second.kill();
    await watcher.says(/^- shop 1\.5\.0 at/);
    expect(await first.stop()).toBe(0);
    await watcher.says(/^- shop 1\.4\.0 at/, before);
    expect(await watcher.stop()).toBe(0);
  });

  it("tells callers whom to call, and lists one name or all", async () => {
    const servers = [start("service-registry", "serve", "shop"), start("service-registry", "serve", "shop")];
    await Promise.all(
      [start("service-registry", "serve", "bank"), ...servers].map((one) => one.says(/^well: registered/)),
    );
    const caller = start("service-registry", "call", "shop");
    const greetings = (): Set<string> => new Set(caller.lines.filter((line) => line.startsWith("hello from shop")));
    await expect.poll(() => greetings().size).toBe(2);

    const [shops, all] = await Promise.all([run("service-registry", "list", "shop"), run("service-registry", "list")]);
    expect(shops.said.replaceAll(/ at .*/g, "")).toBe("shop 1.0.0\nshop 1.0.0");
    expect(all.said.replaceAll(/ .*/g, "")).toBe("bank\nshop\nshop");
    expect(await Promise.all(servers.map((one) => one.stop()))).toEqual([0, 0]);
    await caller.says(/^no shop is there/, caller.lines.length);
    expect(await caller.stop()).toBe(0);
  });
});

describe("the leader-elected worker", () => {
  it("keeps the sum on one process, and another goes on when it ends", async () => {
    await client.put("orders/1", "20");
    const first = start("leader-elected-worker");
    await first.says(/the sum is 20$/);
    const second = start("leader-elected-worker");
    await second.says(/stands by$/);
    await client.put("orders/2", "5");
    await first.says(/the sum is 25$/);
    expect(await first.stop()).toBe(0);
    await second.says(/leads$/);
    await client.delete("orders/1");
    await second.says(/the sum is 5$/);
    expect((await client.get("report/sum"))?.value).toBe("5");
    expect(second.lines.filter((line) => /sum is 20/.test(line))).toEqual([]);
    expect(await second.stop()).toBe(0);
  });
});

describe("the job runner", () => {
  it("records one result, also if the worker that had the job was suspended and wakes up", async () => {
    const sleeper = start("job-runner", "work");
    await sleeper.says(/is ready$/);
    // It may be done with a job before it is suspended: then it gets another one.
    for (let job = 1; !sleeper.lines.some((line) => / was too late for: /.test(line)); job += 1) {
      await client.put(`jobs/queue/${job}`, `job ${job}`);
      await sleeper.says(new RegExp(`begins: job ${job}$`));
      sleeper.signal("SIGSTOP");
      const other = start("job-runner", "work");
      await expect.poll(() => client.count(`results/${job}`)).toBe(1);
      expect(await other.stop()).toBe(0);
      sleeper.signal("SIGCONT");
      await sleeper.says(new RegExp(`(did|was too late for): job ${job}$`));
      const result = await client.get(`results/${job}`);
      expect(result).toMatchObject({ version: 1, value: expect.stringContaining(`JOB ${job}`) });
    }
    expect(await sleeper.stop()).toBe(0);
  });
});

const configure = (...args: string[]): ReturnType<typeof run> => run("config-service", ...args);

describe("the configuration service", () => {
  it("reloads what is set, and refuses what does not fit, whoever wrote it", async () => {
    const program = start("config-service", "run");
    await program.says(/^in force: {"logLevel":"info","requestsMax":100}/);
    expect(await configure("set", "requestsMax", "50")).toMatchObject({ status: 0 });
    await program.says(/^in force: {"logLevel":"info","requestsMax":50}/);

    const { modRevision } = (await client.get("config/server")) ?? {};
    const refused = await configure("set", "requestsMax", "many");
    expect(refused).toEqual({ status: 1, said: 'TypeError: requestsMax is a whole number from 1 on, not "many"' });
    expect((await client.get("config/server"))?.modRevision).toBe(modRevision);

    await client.put("config/server", '{"logLevel":"loud","requestsMax":50}');
    await program.says(/^refused: .*logLevel is one of .*still in force: {"logLevel":"info","requestsMax":50}/);
    expect(await program.stop()).toBe(0);
  });

  it("tells what became of a value, and makes it that again", async () => {
    await configure("set", "requestsMax", "50");
    await configure("set", "logLevel", "debug");
    await client.put("config/server", "garbage");
    const { said } = await configure("history");
    expect(said.split("\n")).toEqual([
      'revision 2: {"logLevel":"info","requestsMax":50}',
      'revision 3: {"logLevel":"debug","requestsMax":50}',
      expect.stringMatching(/^revision 4: no configuration: .*not valid JSON/),
    ]);
    expect(await configure("back", "3")).toEqual({
      status: 0,
      said: 'revision 5: {"logLevel":"debug","requestsMax":50}',
    });
    expect((await client.get("config/server"))?.value).toBe('{"logLevel":"debug","requestsMax":50}');
    expect(await configure("back", "4")).toMatchObject({
      status: 1,
      said: expect.stringContaining("cannot be decoded"),
    });
    expect(await configure("back", "1")).toMatchObject({
      status: 1,
      said: expect.stringContaining("nothing was configured"),
    });
  });
});

describe("the history of a configuration", () => {
  it("begins where compaction cut, and ends", async () => {
    for (const most of ["10", "20", "30"]) await configure("set", "requestsMax", most);
    await client.compact(3n);
    const { said } = await configure("history");
    expect(said.split("\n")).toEqual([
      "what was before is forgotten",
      'revision 3: {"logLevel":"info","requestsMax":20}',
      'revision 4: {"logLevel":"info","requestsMax":30}',
    ]);
  });
});

describe("the cron", () => {
  it("runs each beat once on one of three", async () => {
    const runners = [1, 2, 3].map(() => start("distributed-cron", "1"));
    const beats = (): string[] =>
      runners
        .flatMap(({ lines }) => lines.map((line) => /beat (\d+)$/.exec(line)?.[1] ?? ""))
        .filter((beat) => beat !== "");
    await expect.poll(() => beats().length, { timeout: 15_000 }).toBeGreaterThanOrEqual(4);
    expect(await Promise.all(runners.map((runner) => runner.stop()))).toEqual([0, 0, 0]);
    expect(new Set(beats()).size).toBe(beats().length);
    expect(beats().length).toBe(await client.count({ prefix: "cron/report/" }));
  });
});

describe("the rate limiter", () => {
  it("counts one caller's requests over all servers", async () => {
    // A window that no test outlives.
    const ports = await Promise.all([1, 2].map(() => portOf(start("rate-limiter", "5", "100000"))));
    const ask = async (caller: string, at: number): Promise<number> =>
      (await fetch(`http://127.0.0.1:${ports[at % 2]}/?caller=${caller}`)).status;
    const statuses = await Promise.all(Array.from({ length: 12 }, (_, at) => ask("alice", at)));
    expect(statuses.filter((status) => status === 200)).toHaveLength(5);
    expect(statuses.filter((status) => status === 429)).toHaveLength(7);
    expect(await ask("bob", 0)).toBe(200);
    expect(await Promise.all(programs.map((program) => program.stop()))).toEqual([0, 0]);
  });
});

describe("the feature flags", () => {
  it("are on for their share of users, everywhere, and stay while etcd is away", async () => {
    const port = await portOf(start("feature-flags"));
    const count = async (): Promise<number> => {
      const answers = Array.from({ length: 40 }, async (_, user) => {
        return (await fetch(`http://127.0.0.1:${port}/?flag=dark-mode&user=${user}`)).text();
      });
      return (await Promise.all(answers)).filter((answer) => answer === "on\n").length;
    };
    expect(await count()).toBe(0);
    await client.put("flags/dark-mode", '{"percent":100}');
    await expect.poll(count).toBe(40);
    await client.put("flags/dark-mode", '{"percent":50}');
    await expect.poll(count).toBeLessThan(40);
    const half = await count();
    expect(half).toBeGreaterThan(5);
    await server.members[0]?.stop();
    expect(await count()).toBe(half);
    expect(await programs[0]?.stop()).toBe(0);
  });
});
