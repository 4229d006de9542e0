/** Tests `queue` and `locks` with output to a pipe. */
import { hostname } from "node:os";
import { expect, it } from "vitest";
import { campaign, createQueue, lock, NonRetryableError } from "../../../src/client/concurrency/index.js";
import { createClient } from "../../../src/client/index.js";
import { counts, start } from "../../client/concurrency/queue-workers.js";
import { onServers } from "./on-servers.js";

const times = { until: "2029-12-31T00:00:00.000Z", next: "2030-01-01T00:00:00.000Z" };
const who = `mailer on ${hostname()}, pid ${process.pid}`;

onServers((server) => {
  const { run, output, jsonLines } = server;
  const rows = async () =>
    (await output("locks"))
      .trimEnd()
      .split("\n")
      .slice(1)
      .map((line) => line.split(/ {2,}/).slice(0, 3));

  it("lists queues and their jobs, and retries and discards dead ones", async () => {
    await using client = createClient({ endpoints: server.endpoint, name: "mailer" });
    const queue = createQueue(client, "mail/out");
    await client.put("other/_data/x", "no queue");
    for (const id of ["a\n\u001b[2J", "b", "c", "slow", "next"]) await queue.add({ id }, { id });
    await queue.add(1, { id: "later", at: new Date("2100-01-01") });
    await client.put("mail/out/_schedule/digest", JSON.stringify(times));
    const worker = start(queue, ({ id, signal }) =>
      id === "slow"
        ? new Promise((resolve) => signal.addEventListener("abort", resolve))
        : Promise.reject(new NonRetryableError("no")),
    );
    const size = counts({ waiting: 1, delayed: 1, running: 1, dead: 3 });
    await expect.poll(() => queue.size()).toEqual(size);
    const schedules = [{ name: "digest", ...times }];
    expect(await jsonLines("queue", "list")).toEqual([{ queues: [{ name: "mail/out", ...size, schedules }] }]);
    expect(await output("queue", "list", "mail/")).toMatch(/\nmail\/out +1 +1 +1 +3 +digest \(2030/);
    const lines = (await output("queue", "jobs", "mail/out"))
      .trimEnd()
      .split("\n")
      .map((line) => line.split(/ {2,}/).slice(0, 4));
    expect(lines.slice(1)).toEqual([
      [expect.stringMatching(/^a[ -~]+$/), "dead", "1", "no"],
      ["b", "dead", "1", "no"],
      ["c", "dead", "1", "no"],
      ["slow", "running", "1", who],
      ["next", "waiting", "0", "-"],
      ["later", "delayed", "0", "2100-01-01T00:00:00.000Z"],
    ]);
    expect(await jsonLines("queue", "jobs", "mail/out", "--state=waiting", "--limit=1")).toEqual([
      { jobs: [{ id: "next", state: "waiting", attempts: 0, data: '{"id":"next"}' }], more: false },
    ]);
    await worker.stop();
    expect(await run("queue", "retry", "mail/out", "b", "next")).toEqual({
      exitCode: 1,
      stdout: "Queued again: 1 job\n",
      stderr: "Error: no dead job has the ID next\n",
    });
    expect(await output("queue", "discard", "mail/out", "--all")).toBe("Discarded: 2 jobs\n");
    expect(await queue.size()).toEqual(counts({ waiting: 3, delayed: 1 }));
  });

  it("refuses an unknown queue or state, and a discard without IDs", async () => {
    expect(await run("queue", "jobs", "none")).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("has no keys"),
    });
    for (const argv of [
      ["jobs", "q", "--state=lost"],
      ["discard", "q"],
      ["retry", "q", "a", "--all"],
    ])
      expect(await run("queue", ...argv)).toMatchObject({ exitCode: 128 });
  });

  it("shows holders, waiters and leaders by name, beside a queue and ordinary keys", async () => {
    await using client = createClient({ endpoints: server.endpoint, name: "mailer" });
    await client.put("users/17", "ada");
    await createQueue(client, "deploy").add(1);
    await using held = await lock(client, "deploy");
    await using _ = await campaign(client, "leader", "10.0.0.7:80");
    const waiting = lock(client, "deploy");
    await expect.poll(rows).toEqual([
      ["deploy", "holder", who],
      ["deploy", "waiting", who],
      ["leader", "holder", "10.0.0.7:80"],
    ]);
    expect(await run("lock", "deploy", "--wait=0")).toMatchObject({
      exitCode: 75,
      stderr: expect.stringContaining(who),
    });
    expect((await run("lock", "users", "--wait=0")).stderr).toContain("blocked by the key users/17");
    await held.release();
    await (await waiting).release();
  });
});
