#!/usr/bin/env node
/**
 * The README demo. Starts three local members, runs litectl commands, kills the leader with SIGKILL while writers and a watch are running,
 * prints statistics and restarts the killed member. Exits with code 1 if any check fails.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, stat } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { createClient } from "../dist/lib/index.js";

const bin = (name) => fileURLToPath(new URL(`../bin/${name}.js`, import.meta.url));
const names = ["m1", "m2", "m3"];
const waitMsMax = 15_000;

const coloured = process.stdout.isTTY && process.env.NO_COLOR === undefined;
const paint = (code, text) => (coloured ? `\x1b[${code}m${text}\x1b[0m` : text);
const heading = (text) => console.log(`\n${paint("1;36", `# ${text}`)}`);
const show = (command) => console.log(paint("1", `$ ${command}`));
const note = (text) => console.log(paint("2", `  ${text}`));
const good = (text) => console.log(paint("1;32", `✔ ${text}`));
const echo = (text) => text !== "" && console.log(text.replace(/\n$/, ""));
const ms = (from) => Math.round(performance.now() - from);

const startedMs = performance.now();
const directory = await mkdtemp(join(tmpdir(), "litecd-demo-"));
const children = new Set();
process.once("exit", () => children.forEach((child) => child.kill("SIGKILL")));
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));

const ports = await freePorts(2 * names.length);
const members = names.map((name, at) => ({ name, client: ports[2 * at], peer: ports[2 * at + 1], child: undefined }));
const endpoints = members.map(({ client }) => `127.0.0.1:${client}`);

try {
  await runDemo();
  console.log(`\n${paint("1;32", "Demo completed")} in ${((performance.now() - startedMs) / 1000).toFixed(1)} s.`);
} catch (error) {
  console.error(`\n${paint("1;31", "Demo failed:")} ${error.message}`);
  process.exitCode = 1;
} finally {
  for (const child of children) child.kill("SIGKILL");
  await rm(directory, { recursive: true, force: true });
}

async function runDemo() {
  heading("Start three local members in a temporary directory");
  const began = performance.now();
  const client = createClient({ endpoints });
  try {
    for (const member of members) start(member);
    await client.put("hello", "world");
    good(`first write acknowledged ${ms(began)} ms after a cold start of all three members`);
    const leader = await findLeader();
    await litectl(["endpoint", "health"]);
    note(`${leader.name} is the leader in term ${leader.term}`);
    await basics();
    await showFailover(client);
  } finally {
    await client.close();
  }
  await Promise.all(members.map(end));
}

async function basics() {
  heading("Put, get by prefix, and a transaction that sells an apple only if three are in stock");
  const lease = await startLeaseDemo();
  await litectl(["put", "stock/apples", "3"]);
  await litectl(["get", "stock/", "--prefix"]);
  const sale = 'value("stock/apples") = "3"\n\nput stock/apples 2\nput orders/1 "one apple"\n\nget stock/apples\n\n';
  await litectl(["txn"], { stdin: sale });

  heading("Save a snapshot of the whole store");
  await litectl(["snapshot", "save", "backup.db"]);
  check((await stat(join(directory, "backup.db"))).size > 0, "the snapshot is empty");

  heading("The lease granted earlier expires, and its key is deleted");
  await lease.until((text) => text.includes("DELETE\nsession/alice\n"));
  await lease.stop();
  check((await litectl(["get", "session/alice"])) === "", "the key outlived its lease");
}

/** Puts a key with a two-second lease and starts a watch on it. */
async function startLeaseDemo() {
  const granted = await litectl(["lease", "grant", "2"]);
  const lease = /^lease (\w+) granted/.exec(granted)?.[1];
  check(lease !== undefined, "no lease was granted");
  await litectl(["put", "session/alice", "online", `--lease=${lease}`]);
  return background(["watch", "session/alice", "--rev=1"]);
}

async function showFailover(client) {
  heading("Run eight writers and a watch, then kill the leader with kill -9");
  const { header } = await client.put("load/", "");
  const watch = startWatch(client, header.revision + 1n);
  const load = startWriters();
  await until(() => load.acks.length >= 300, { what: "300 writes" });
  const leader = await findLeader();
  const acksBefore = load.acks.length;
  const killedMs = performance.now();
  leader.child.kill("SIGKILL");
  await once(leader.child, "exit");
  show(`kill -9 ${leader.child.pid}   # ${leader.name}, the leader, after ${acksBefore} acknowledged writes`);
  await until(() => load.acks.filter(({ calledMs }) => calledMs > killedMs).length >= 300, {
    what: "writes after the failover",
  });
  await load.stop();
  const written = await client.list({ prefix: "load/w" });
  await watch.through(written.header.revision);
  reportFailover({ load, written, watch, killedMs });
  await showRejoin(client, leader);
}

/** Prints the failover statistics and checks that no write or event was lost. */
function reportFailover({ load, written, watch, killedMs }) {
  const { acks, unsure } = load;
  const values = new Map(written.kvs.map((kv) => [kv.key, kv.value]));
  const lost = acks.filter(({ key, value }) => values.get(key) !== value);
  const times = [killedMs, ...acks.map(({ ackedMs }) => ackedMs).filter((ackedMs) => ackedMs > killedMs)];
  const gapMs = Math.max(...times.slice(1).map((ackedMs, at) => ackedMs - times[at]));
  const first = acks.find(({ calledMs }) => calledMs > killedMs);
  const happened = unsure.filter(({ key }) => values.has(key)).length;
  note(`first write sent after the kill:  acknowledged ${Math.round(first.ackedMs - killedMs)} ms after the kill`);
  note(`longest gap between writes:       ${Math.round(gapMs)} ms`);
  note(`acknowledged writes:              ${acks.length} (${lost.length} lost)`);
  note(`writes with unknown outcome:      ${unsure.length} (${happened} applied)`);
  note(`revisions received by the watch:  ${watch.seen.length}`);
  check(lost.length === 0, `${lost.length} acknowledged writes were lost`);
  check(watch.seen.length === written.kvs.length, `the watch saw ${watch.seen.length} of ${written.kvs.length} writes`);
  check(new Set(watch.seen.map(({ key }) => key)).size === watch.seen.length, "the watch saw a write twice");
  check(
    watch.seen.every(({ revision }, at) => at === 0 || revision > watch.seen[at - 1].revision),
    "the watch received events out of order",
  );
  good("no acknowledged write was lost; the watch saw every write once, in order");
}

async function showRejoin(client, { name }) {
  heading("Restart the killed member from its data directory and let it catch up");
  const began = performance.now();
  const { revision } = (await client.put("after", "the kill")).header;
  const member = members.find((one) => one.name === name);
  start(member);
  const own = createClient({ endpoints: [`127.0.0.1:${member.client}`] });
  try {
    const caughtUp = () =>
      own.list({ prefix: "" }, { consistency: "serializable" }).then(
        (all) => all,
        () => undefined,
      );
    let mine;
    const deadlineMs = performance.now() + waitMsMax;
    do mine = await caughtUp();
    while ((mine?.header.revision ?? 0n) < revision && performance.now() < deadlineMs);
    const all = await client.list({ prefix: "" });
    check(
      mine !== undefined && serializeKeys(mine) === serializeKeys(all),
      `${member.name} has different data from the other members`,
    );
    good(`${member.name} has the same ${all.kvs.length} keys as the other members, ${ms(began)} ms after restarting`);
  } finally {
    await own.close();
  }
  const leader = await findLeader();
  note(`${leader.name} is the leader in term ${leader.term}`);
}

function serializeKeys({ kvs }) {
  return JSON.stringify(kvs.map(({ key, value, modRevision }) => [key, value, String(modRevision)]));
}

/** Starts eight clients that each write keys sequentially through any available member. */
function startWriters() {
  const acks = [];
  const unsure = [];
  let stopped = false;
  const clients = Array.from({ length: 8 }, (_, number) => createClient({ endpoints: rotated(endpoints, number) }));
  const done = clients.map(async (client, number) => {
    // oxlint-disable-next-line no-unmodified-loop-condition -- stop() sets it while a put is in flight
    for (let sequence = 1; !stopped; sequence++) {
      const [key, value] = [`load/w${number}/${sequence}`, `value ${sequence}`];
      const calledMs = performance.now();
      try {
        await client.put(key, value);
        acks.push({ key, value, calledMs, ackedMs: performance.now() });
      } catch (error) {
        // Unless the error proves that the write was not applied, its outcome is unknown.
        if (error.outcome !== "not-applied") unsure.push({ key });
      }
    }
    await client.close();
  });
  return {
    acks,
    unsure,
    stop: async () => {
      stopped = true;
      await Promise.all(done);
    },
  };
}

/** Starts a watch on the writers' keys and records its events. */
function startWatch(client, from) {
  const seen = [];
  const watch = client.watch({ prefix: "load/w" }, { from });
  let problem;
  const listening = (async () => {
    for await (const { kv } of watch.events()) seen.push({ key: kv.key, revision: kv.modRevision });
  })().catch((error) => {
    problem = error;
  });
  return {
    seen,
    through: async (revision) => {
      await until(() => problem !== undefined || (seen.at(-1)?.revision ?? 0n) >= revision, { what: "the watch" });
      await watch.close();
      await listening;
      check(problem === undefined, `the watch failed: ${problem?.message}`);
    },
  };
}

/** Returns the leader and its term. */
async function findLeader() {
  const output = await runQuietly(["endpoint", "status", "-w", "json"]);
  const statuses = JSON.parse(output);
  const at = statuses.findIndex(({ Status }) => String(Status.leader) === String(Status.header.member_id));
  check(at >= 0, `no leader: ${output}`);
  return { ...members[at], term: statuses[at].Status.raftTerm ?? statuses[at].Status.header.raft_term };
}

function rotated(list, by) {
  const first = by % list.length;
  return [...list.slice(first), ...list.slice(0, first)];
}

function url(port) {
  return `http://127.0.0.1:${port}`;
}

function start(member) {
  const flags = {
    "--name": member.name,
    "--data-dir": `${member.name}.litecd`,
    "--listen-client-urls": url(member.client),
    "--advertise-client-urls": url(member.client),
    "--listen-peer-urls": url(member.peer),
    "--initial-advertise-peer-urls": url(member.peer),
    "--initial-cluster": members.map(({ name, peer }) => `${name}=${url(peer)}`).join(","),
  };
  show(`litecd --name ${member.name} --listen-client-urls ${url(member.client)} --initial-cluster m1=…,m2=…,m3=… …`);
  const child = spawn(process.execPath, [bin("litecd"), ...Object.entries(flags).flat()], {
    cwd: directory,
    stdio: ["ignore", "ignore", "pipe"],
  });
  children.add(child);
  let log = "";
  child.stderr.on("data", (chunk) => {
    log = (log + chunk).slice(-10_000);
  });
  child.once("exit", (code, signal) => {
    children.delete(child);
    if (code !== 0 && signal === null) console.error(`${member.name} exited with code ${code}; its log:\n${log}`);
  });
  member.child = child;
}

async function end({ child }) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.kill("SIGTERM");
  await once(child, "exit");
}

/** Runs a litectl command, prints it with its output, and returns the output. Throws on a non-zero exit code. */
async function litectl(args, { stdin = "" } = {}) {
  show(`litectl ${args.join(" ")}${stdin === "" ? "" : " <<EOF"}`);
  if (stdin !== "") console.log(`${stdin}EOF`);
  const output = await runQuietly(args, stdin);
  echo(output);
  return output;
}

async function runQuietly(args, stdin = "") {
  const running = background(args);
  running.child.stdin.end(stdin);
  const [code] = await once(running.child, "close");
  check(code === 0, `litectl ${args.join(" ")} exited with code ${code}: ${running.output()}`);
  return running.output();
}

/** Starts litectl in the background. `snapshot` gets a single endpoint; other commands get all of them. */
function background(args) {
  const targets = args[0] === "snapshot" ? endpoints.slice(0, 1) : endpoints;
  const child = spawn(process.execPath, [bin("litectl"), ...args], {
    cwd: directory,
    env: { ...process.env, ETCDCTL_ENDPOINTS: targets.join(",") },
    stdio: "pipe",
  });
  children.add(child);
  let text = "";
  const collect = (chunk) => {
    text += chunk;
  };
  child.stdout.on("data", collect);
  child.stderr.on("data", collect);
  const gone = once(child, "close").then(() => children.delete(child));
  return {
    child,
    output: () => text,
    until: (seen) => until(() => seen(text), { gone, what: `litectl ${args.join(" ")}`, context: () => text }),
    stop: async () => {
      child.kill("SIGINT");
      await gone;
    },
  };
}

/** Polls until `condition` holds. Throws, with `context` in the message, on timeout or if the process exits. */
async function until(condition, { what, gone = new Promise(() => undefined), context = () => "" }) {
  let ended = false;
  void gone.then(() => {
    ended = true;
  });
  const deadline = performance.now() + waitMsMax;
  while (!condition()) {
    if (ended || performance.now() > deadline) throw new Error(`gave up waiting for ${what}:\n${context()}`);
    await sleep(5);
  }
}

function check(holds, message) {
  if (!holds) throw new Error(message);
}

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const found = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return found;
}
