/**
 * Seeded runs that lose a majority in every documented way, several times in a row, and recover as docs/guides/lost-quorum.md says. Clients
 * keep running throughout. Each must end up with the store's keys, through events or because it was told to reload.
 */
import { execFile } from "node:child_process";
import { mkdtemp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { expect, it, vi } from "vitest";
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { createCache } from "../../../src/client/cache/index.js";
import { createClient } from "../../../src/client/index.js";
import { seededRandom } from "../../client/concurrency/exclusion-checker.js";
import { rawClient } from "../../support/clients/raw-client.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { litecd, litectl, type Member } from "../../support/member.js";
import { seeds } from "../../support/settings.js";
import { withClient } from "../member-requests.js";

const run = promisify(execFile);
const ctl = async (...words: string[]) => (await run(litectl.command, [...litectl.args, ...words])).stdout;
const eventually = <T>(check: () => T | Promise<T>) => vi.waitFor(check, { timeout: 60_000, interval: 50 });
const everything = { key: Buffer.of(0), rangeEnd: Buffer.of(0) };
const describeKeys = (kvs: Iterable<KeyValue>) =>
  [...kvs].map(({ key, modRevision }) => `${Buffer.from(key).toString()}@${modRevision}`).toSorted();

/** Works like etcd's Go client under an informer: it resumes after its last revision, and reloads only after a compaction error. */
class Informer implements AsyncDisposable {
  keys = new Map<string, KeyValue>();
  revision = 0n;
  loads = 0;
  isPaused = false;
  readonly #stopped = new AbortController();
  readonly #running: Promise<void>;
  #disconnect = (): void => undefined;

  constructor(members: readonly Member[]) {
    this.#running = this.#run(members);
  }

  async #run(members: readonly Member[]): Promise<void> {
    for (let at = 0; !this.#stopped.signal.aborted; at++) {
      const client = rawClient(members[at % members.length]?.endpoint ?? "");
      this.#disconnect = () => client.close();
      // Members are down for much of the test, so any error only leads to the next one.
      if (!this.isPaused) await this.#follow(client).catch(() => undefined);
      client.close();
      await sleep(20);
    }
  }

  async #follow(client: ReturnType<typeof rawClient>): Promise<void> {
    if (this.revision === 0n) {
      const { kvs, header } = await client.range(everything, { timeoutMs: 2000 });
      this.keys = new Map(kvs.map((kv) => [Buffer.from(kv.key).toString(), kv]));
      [this.revision, this.loads] = [header?.revision ?? 0n, this.loads + 1];
    }
    const watch = client.watch({ metadata: { hasleader: "true" } });
    this.#disconnect = () => watch.cancel();
    if (this.isPaused || this.#stopped.signal.aborted) return watch.cancel();
    watch.send({
      requestUnion: { $case: "createRequest", value: { ...everything, startRevision: this.revision + 1n } },
    });
    try {
      for (let response = await watch.next(2000); !this.isPaused; response = await watch.next(2000)) {
        if (response.compactRevision > 0n) return void (this.revision = 0n);
        for (const { kv, type } of response.events) {
          if (kv === undefined) continue;
          if (type === 0) this.keys.set(Buffer.from(kv.key).toString(), kv);
          else this.keys.delete(Buffer.from(kv.key).toString());
          this.revision = kv.modRevision;
        }
      }
    } finally {
      watch.cancel();
    }
  }

  pause(): void {
    this.isPaused = true;
    this.#disconnect();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopped.abort();
    this.pause();
    await this.#running;
  }
}

const wipe = (member: Member) => rm(member.dataDir, { recursive: true, force: true });
const initialCluster = (of: readonly Member[]) => `--initial-cluster=${of.map((m) => `${m.name}=${m.peerUrl}`).join()}`;

const ways = ["force", "force a stale member", "snapshot", "same snapshot twice", "backup", "copy"] as const;

it.for(seeds(2))(
  "hides no write from running clients in a series of recoveries, seed %i",
  { timeout: 400_000 },
  async (seed) => {
    const random = seededRandom(seed * 7919);
    const path = await mkdtemp(join(tmpdir(), "litecd-recovery-"));
    await using folder = { path, [Symbol.asyncDispose]: () => rm(path, { recursive: true, force: true }) };
    const backupUrl = `file://${join(folder.path, "backup")}`;
    const flags = [...quickTicks, "--unsafe-no-fsync", "--strict-reconfig-check=false", `--backup-url=${backupUrl}`];
    await using cluster = await Cluster.start({ program: litecd, size: 3, flags });
    const { members } = cluster;
    const client = createClient({ endpoints: cluster.endpoints, timeoutMs: 60_000, log: () => undefined });
    await using _ = { [Symbol.asyncDispose]: () => client.close() };
    await using cache = await createCache(client, { all: true });
    // `absent` misses the lost writes, `late` sees them and returns after many new ones, and `present` always tries to be connected.
    await using absent = new Informer(members);
    await using late = new Informer(members);
    await using present = new Informer(members);
    let written = 0;
    let running = [...members];
    let revision = 0n;

    const at = <T>(call: Parameters<typeof withClient<T>>[1]) => withClient(running[0] as Member, call);
    const list = (at_ = 0n) => at((raw) => raw.range({ ...everything, revision: at_ }));

    async function write(count: number): Promise<void> {
      for (const end = written + count; written < end; written++) {
        // Both writes can be repeated, which an election may make necessary.
        const key = Buffer.from(`key-${written}`);
        if (random(5) === 0)
          await eventually(() => at((raw) => raw.deleteRange({ key: Buffer.from(`key-${written - 2}`) })));
        const { header } = await eventually(() => at((raw) => raw.put({ key, value: key })));
        expect(header?.revision).toBeGreaterThan(revision);
        revision = header?.revision ?? 0n;
      }
    }

    async function converge(...informers: Informer[]): Promise<void> {
      const expected = describeKeys((await eventually(list)).kvs);
      for (const informer of informers) {
        informer.isPaused = false;
        await eventually(() => expect(describeKeys(informer.keys.values())).toEqual(expected));
      }
      await eventually(async () => {
        const { kvs } = await cache.list({ all: true });
        expect(kvs.map(({ key, modRevision }) => `${key}@${modRevision}`).toSorted()).toEqual(expected);
      });
    }

    async function stop(stopped: readonly Member[]): Promise<void> {
      await Promise.all(stopped.map((member) => member.end(random(2) === 0 ? "SIGKILL" : "SIGTERM")));
      running = running.filter((member) => !stopped.includes(member));
    }

    async function start(started: readonly Member[], extra: readonly string[] = []): Promise<void> {
      await Promise.all(started.map((member) => member.start(extra)));
      running.push(...started);
    }

    async function restoreAll(file: string): Promise<void> {
      for (const member of members) {
        await wipe(member);
        const own = [
          `--name=${member.name}`,
          `--data-dir=${member.dataDir}`,
          `--initial-advertise-peer-urls=${member.peerUrl}`,
        ];
        await ctl("snapshot", "restore", file, initialCluster(members), ...own);
      }
      await start(members);
    }

    async function addOthers(): Promise<void> {
      for (const member of members.filter((one) => !running.includes(one))) {
        await wipe(member);
        await at((raw) => raw.memberAdd({ peerURLs: [member.peerUrl] }));
        await start([member], ["--initial-cluster-state=existing", initialCluster([...running, member])]);
      }
    }

    /** Makes writes that only `late` and `present` see, and stops the cluster, sometimes under an alarm. */
    async function loseWrites(): Promise<void> {
      await write(3 + random(5));
      await converge(late, present);
      late.pause();
      if (random(3) === 0)
        await at((raw) => raw.alarm({ action: Action.ACTIVATE, alarm: AlarmType.NOSPACE, memberID: 1n }));
      await stop(running);
    }

    async function force(member: Member, ...extra: string[]): Promise<void> {
      await start([member], ["--force-new-cluster", ...extra]);
      // The flag is ignored until a start without it.
      await stop([member]);
      await start([member]);
    }

    const file = join(folder.path, "snapshot.db");
    const save = () => ctl("--endpoints", running[0]?.endpoint ?? "", "snapshot", "save", file);
    const recoveries: Record<(typeof ways)[number], () => Promise<void>> = {
      force: async () => {
        await stop([members[random(3)] as Member]);
        await loseWrites();
        const ranking = await ctl("utl", "status", ...members.map(({ dataDir }) => dataDir));
        const [best] = members.toSorted((a, b) => ranking.indexOf(a.dataDir) - ranking.indexOf(b.dataDir));
        await force(best as Member);
        expect((await list()).kvs.some(({ modRevision }) => modRevision === revision)).toBe(true);
      },
      "force a stale member": async () => {
        const stale = members[random(3)] as Member;
        await withClient(stale, (raw) => raw.range(everything));
        await stop([stale]);
        await loseWrites();
        await force(stale, "--accept-loss");
      },
      snapshot: async () => {
        await save();
        await loseWrites();
        await restoreAll(file);
      },
      "same snapshot twice": async () => {
        await recoveries.snapshot();
        await loseWrites();
        await restoreAll(file);
      },
      backup: async () => {
        const point = revision;
        await write(1);
        await eventually(async () => {
          await rm(file, { force: true });
          const timeline = JSON.parse(
            await ctl("--endpoints", running[0]?.endpoint ?? "", "backup", "status", "-w", "json"),
          ).timeline;
          await ctl("backup", "restore", backupUrl, `--timeline=${timeline}`, `--rev=${point}`, `--output=${file}`);
        });
        await loseWrites();
        await restoreAll(file);
      },
      copy: async () => {
        const [member] = running as [Member];
        await stop(running);
        await force(member, "--accept-loss");
        await run("cp", ["-r", member.dataDir, `${member.dataDir}.copy`]);
        await loseWrites();
        await wipe(member);
        await rename(`${member.dataDir}.copy`, member.dataDir);
        await start([member]);
      },
    };

    const oldest = join(folder.path, "oldest.db");
    await save();
    await rename(file, oldest);
    const remaining = [...ways];
    while (remaining.length > 0) {
      const [way = "force"] = remaining.splice(random(remaining.length), 1);
      await write(3);
      if (random(3) === 0) await at((raw) => raw.compact({ revision: revision - 1n }));
      await converge(absent, late, present);
      absent.pause();
      const [before, loads] = [await list(), absent.loads];

      await recoveries[way]();
      await at((raw) => raw.alarm({ action: Action.DEACTIVATE, alarm: AlarmType.NOSPACE, memberID: 1n }));
      await write(15);
      await converge(absent, late, present);
      expect(absent.loads, `loads of a client that saw no lost write, after "${way}"`).toBe(loads);
      expect((await list(before.header?.revision)).kvs).toEqual(before.kvs);
      await addOthers();
    }

    // This snapshot knows none of the raises, and `write` checks that the revision still rises.
    await loseWrites();
    await restoreAll(oldest);
    await write(15);
    await converge(absent, late, present);
  },
);
