/** How members write a continuous backup: chains across restarts, leader changes and outages; repairs; timelines; retention. */

import { cpSync, readFileSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { describe, expect, it, vi } from "vitest";
import { BackupCause } from "../../../proto/gen/litecd/backup.js";
import { createClient } from "../../../src/client/index.js";
import { restoreSnapshot } from "../../../src/server/offline/index.js";
import { startCredentialService } from "../../support/backup/credential-service.js";
import { startProxiedS3 } from "../../support/backup/proxied-s3.js";
import { s3Error } from "../../support/backup/s3-proxy.js";
import { hasS3Server } from "../../support/backup/s3-server.js";
import { settled } from "../../support/clients/leader.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { copyAsDiskImage } from "../../support/files/disk-image.js";
import { freePorts } from "../../support/free-ports.js";
import { incompressible } from "../../support/incompressible.js";
import { litecd, Member, residentLitecd } from "../../support/member.js";
import { leaderAmong } from "../member-requests.js";
import {
  BackupFolder,
  backupState,
  caughtUp,
  lead,
  newRecipient,
  polling,
  shortLog,
  slowStop,
  startMember,
  write,
} from "./backup-folder.js";

describe("a chain", () => {
  it("gets the last writes at shutdown, continues after a restart, and does not grow while idle", async () => {
    using folder = new BackupFolder();
    await using member = await startMember(folder, ["--backup-interval=10m", ...shortLog, ...slowStop]);
    const revision = await write(member, 50);
    await member.end("SIGTERM");
    expect(await folder.survey()).toEqual({ spans: [[1, revision]], findings: [] });

    await member.start(["--backup-interval=100ms"]);
    await write(member);
    await caughtUp(member);
    const names = folder.names();
    await delay(500);
    expect(await backupState(member, true)).toMatchObject({ problems: [], lastError: "" });
    expect(folder.names()).toEqual(names);
    expect((await folder.onlyTimeline()).snapshots).toHaveLength(1);
    expect(await folder.survey()).toEqual({ spans: [[1, revision + 1]], findings: [] });
  });

  it.runIf(hasS3Server())("counts as failing while the upload of a snapshot is retried", async () => {
    const { s3, proxy } = await startProxiedS3();
    proxy.inject(s3Error(503, "SlowDown"), /^PUT .*\/snapshots\//, Number.POSITIVE_INFINITY);
    await using member = await Member.create(litecd, [`--backup-url=${s3.url("retried")}`, "--backup-interval=100ms"]);
    await member.start();
    await expect.poll(async () => (await backupState(member)).lastError).toContain("SlowDown");
    expect((await backupState(member)).failing).toBe(true);
    proxy.endOutage();
    await caughtUp(member);
  });

  it.runIf(hasS3Server())(
    "continues while a role's credentials cannot be renewed, and the status reports that",
    async () => {
      const { s3, proxy } = await startProxiedS3();
      const service = await startCredentialService(s3.env);
      for (const [name, value] of Object.entries(service.env)) vi.stubEnv(name, value);
      await using member = await Member.create(litecd, [`--backup-url=${s3.url("role")}`, "--backup-interval=100ms"]);
      service.fault = (response) => response.writeHead(503).end();
      await member.start();
      await expect.poll(() => backupState(member)).toMatchObject({ lastErrorCause: BackupCause.CREDENTIALS });
      service.fault = undefined;
      await caughtUp(member);
      service.fault = (response) => response.writeHead(503).end();
      proxy.inject(s3Error(400, "ExpiredToken"), /^PUT /);
      await write(member);
      const problem = {
        message: expect.stringMatching(/no IMDSv2 token .*; expiry of/),
        resolved: false,
        cause: BackupCause.CREDENTIALS,
      };
      expect((await caughtUp(member)).problems).toEqual([problem]);
      service.fault = undefined;
      await expect.poll(async () => (await backupState(member, true)).problems, { interval: 1000 }).toEqual([]);
    },
  );

  it("gets a segment before the interval has passed if the retained log is filling up", async () => {
    using folder = new BackupFolder();
    await using member = await startMember(folder, ["--backup-interval=10m", "--backup-log-bytes=1048576"]);
    await write(member).then(() => backupState(member, true));
    const revision = await write(member, 1, incompressible(300_000));
    expect((await caughtUp(member)).safeRevision).toBe(BigInt(revision));
  });

  it("has no gap when the leader dies during an outage that outlasts the normal log", async () => {
    using folder = new BackupFolder();
    const flags = [...folder.flags, ...quickTicks, "--snapshot-count=10", "--snapshot-catchup-entries=100"];
    await using cluster = await Cluster.start({ program: litecd, size: 3, flags });
    const leader = await settled(cluster);
    await caughtUp(leader);
    folder.unmount();
    await write(leader, 400);
    await leader.end("SIGKILL");
    const successor = await leaderAmong(cluster.members.filter((member) => member !== leader));
    const revision = await write(successor);
    await vi.waitFor(async () => expect(await backupState(successor)).toMatchObject({ failing: true }), polling);
    // The successor still has the entries, so no gap is announced.
    const unchecked = [{ message: expect.stringMatching(/^cannot check/) }];
    expect((await backupState(successor, true)).problems).toMatchObject(unchecked);
    folder.mount();
    await caughtUp(successor);
    expect(await folder.survey()).toEqual({ spans: [[1, revision]], findings: [] });
    expect((await folder.onlyTimeline()).snapshots).toHaveLength(1);
  });

  it("is replaced, and the gap reported, when an outage exceeds the retained log", async () => {
    using folder = new BackupFolder();
    const metricsUrl = `http://127.0.0.1:${(await freePorts(1))[0]}`;
    const flags = [...shortLog, "--backup-log-bytes=1048576", `--listen-metrics-urls=${metricsUrl}`];
    await using member = await startMember(folder, flags);
    const metric = async (name: string): Promise<number> => {
      const text = await (await fetch(`${metricsUrl}/metrics`)).text();
      return Number(new RegExp(`^litecd_backup_${name} (.*)$`, "m").exec(text)?.[1]);
    };
    const before = await write(member, 3);
    await caughtUp(member);
    folder.unmount();
    const after = await write(member, 100, incompressible(30_000));
    await vi.waitFor(async () => expect(await metric("failures_total")).toBeGreaterThan(0), polling);
    await vi.waitFor(async () => expect(await metric("lag_seconds")).toBeGreaterThan(0), polling);
    expect(await backupState(member, true)).toMatchObject({ safeRevision: BigInt(before), failing: true });
    const comingGap = {
      message: expect.stringContaining("expect a gap"),
      resolved: false,
      cause: BackupCause.UNCLASSIFIED,
    };
    await vi.waitFor(async () => expect((await backupState(member, true)).problems).toContainEqual(comingGap), polling);
    expect(member.log).not.toContain("backup recovered");

    folder.mount();
    const { problems } = await caughtUp(member);
    await vi.waitFor(() => expect(member.log).toMatch(/backup failed; retrying[^]*backup recovered/), polling);
    expect(problems).toEqual([
      {
        message: expect.stringContaining(`gap after revision ${before} `),
        resolved: true,
        cause: BackupCause.UNCLASSIFIED,
      },
    ]);
    expect([await metric("gaps_total"), await metric("lag_seconds")]).toEqual([1, 0]);
    expect(await folder.survey()).toEqual({
      spans: [
        [1, before],
        [after, after],
      ],
      findings: [{ severity: "warning", message: expect.stringContaining("gap between") }],
    });
  });

  it.runIf(hasS3Server())("reports its revision as a lower bound while only part of a backlog is stored", async () => {
    const { s3, proxy } = await startProxiedS3();
    const flags = [`--backup-url=${s3.url("backlog")}`, "--backup-interval=100ms", "--unsafe-no-fsync"];
    await using member = await Member.create(litecd, flags);
    await member.start();
    await write(member);
    const { safeRevision } = await caughtUp(member);

    // Only a segment that was cut for its size has no revision in its name.
    proxy.inject(s3Error(403, "AccessDenied"), /^PUT .*\/log\/.*_rev[1-9]/, Number.POSITIVE_INFINITY);
    await write(member, 10, incompressible(1_000_000));
    const lowerBound = { safeRevision, safeRevisionOrLater: true };
    await vi.waitFor(async () => expect(await backupState(member)).toMatchObject(lowerBound), polling);

    proxy.endOutage();
    expect(await caughtUp(member)).toMatchObject({ safeRevision: safeRevision + 10n, safeRevisionOrLater: false });
  });

  it("gets periodic snapshots, and loses only what is older than the retention", async () => {
    using folder = new BackupFolder();
    await using member = await startMember(folder, ["--backup-snapshot-interval=1s", "--backup-retention=1s"]);
    const [first] = (await folder.onlyTimeline()).snapshots;
    await vi.waitFor(async () => {
      await write(member);
      expect(folder.names()).not.toContain(first!.name);
    }, polling);
    const { revision } = await caughtUp(member);
    await vi.waitFor(async () => {
      const { snapshots, segments } = await folder.onlyTimeline();
      expect(snapshots.at(-1)!.storedMs - snapshots[0]!.storedMs).toBeGreaterThanOrEqual(1000);
      expect(segments.filter(({ last }) => last <= snapshots[0]!.index)).toEqual([]);
      expect(await folder.survey()).toEqual({ spans: [[snapshots[0]!.revision, Number(revision)]], findings: [] });
    }, polling);
  });

  it("gets a new snapshot when encryption is turned on, and stores no plaintext afterwards", async () => {
    using folder = new BackupFolder();
    await using member = await startMember(folder);
    await member.end("SIGTERM");
    const plain = folder.names();
    await member.start([await newRecipient()]);
    await vi.waitFor(async () => expect((await folder.onlyTimeline()).snapshots).toHaveLength(2), polling);
    await write(member);
    await caughtUp(member);
    const added = folder.names().filter((name) => !plain.includes(name) && !name.endsWith(".json"));
    expect(added.length).toBeGreaterThan(1);
    for (const name of added) expect(readFileSync(join(folder.path, name), "latin1")).toMatch(/^age-encryption\.org/);
  });
});

describe("an encrypted backup", () => {
  it("gets a new snapshot after a leader with another key stored only segments, but not after a restart", async () => {
    using folder = new BackupFolder();
    await using member = await Member.create(residentLitecd, folder.flags);
    const [usual, other] = [await newRecipient(), await newRecipient()];
    const runWith = async (recipient: string, snapshots: number) => {
      await member.start([recipient]);
      await write(member).then(() => backupState(member, true));
      await caughtUp(member);
      await expect.poll(async () => (await folder.onlyTimeline()).snapshots).toHaveLength(snapshots);
      await member.end("SIGTERM");
    };
    await runWith(usual, 1);
    await runWith(other, 2);
    // As if that leader had stopped before its snapshot.
    for (const name of folder.names()) if (name.includes("_periodic_")) folder.remove(name);
    expect((await folder.onlyTimeline()).snapshots).toHaveLength(1);
    await runWith(usual, 2);
    await runWith(usual, 2);
  });

  it.each([false, true])(
    "writes no plaintext once another member has had a recipient (plain start: %s)",
    async (hasPlainStart) => {
      using folder = new BackupFolder();
      // The long timeout keeps the other member from being elected.
      const flags = [...folder.flags, "--heartbeat-interval=20", "--initial-election-tick-advance=false"];
      await using cluster = await Cluster.create({ program: litecd, size: 2, flags });
      const [bare, other] = [cluster.member(1), cluster.member(2)];
      const keyed = [await newRecipient(), "--election-timeout=50000"];
      const expectRefusal = async (): Promise<void> => {
        await vi.waitFor(async () => {
          const { problems, failing } = await backupState(bare);
          expect(problems.length === 1 || failing).toBe(true);
        }, polling);
        const names = folder.names();
        await write(bare);
        expect(await backupState(bare, true)).toMatchObject({
          failing: true,
          lastError: expect.stringContaining("the leader has no --backup-recipient"),
        });
        expect(folder.names().filter((name) => !names.includes(name))).toEqual([]);
      };
      await Promise.all([bare.start(), other.start(hasPlainStart ? ["--election-timeout=50000"] : keyed)]);
      if (hasPlainStart) {
        await caughtUp(bare);
        await other.end("SIGKILL");
        await other.start(keyed);
      }
      await expectRefusal();
      if (!hasPlainStart) expect(folder.names()).toEqual([]);

      // After the restart, no running member has the flag, as if the one with the flag were down.
      const names = folder.names();
      for (const member of [other, bare]) await member.end("SIGKILL");
      await Promise.all([bare.start(), other.start(["--election-timeout=50000"])]);
      await expectRefusal();
      expect(folder.names()).toEqual(names);
    },
  );

  it("stops while a member without a recipient leads, and then catches up", async () => {
    using folder = new BackupFolder();
    const flags = [...quickTicks, ...folder.flags];
    await using cluster = await Cluster.create({ program: residentLitecd, size: 2, flags });
    const [keyed, bare] = [cluster.member(1), cluster.member(2)];
    const recipient = await newRecipient();
    await Promise.all([keyed.start([recipient]), bare.start([recipient])]);
    await caughtUp(keyed);
    await bare.end("SIGTERM");
    await bare.start([await newRecipient()]);
    await lead(keyed, cluster);
    const expectProblem = async (pattern: RegExp) => {
      const problem = { message: expect.stringMatching(pattern), resolved: false, cause: BackupCause.RECIPIENTS };
      expect((await backupState(keyed, true)).problems).toEqual([problem]);
    };
    await expectProblem(/m2 has a different --backup-recipient \(age1.*the leader's \(age1/);

    await bare.end("SIGTERM");
    await bare.start();
    await lead(keyed, cluster);
    const before = await write(keyed);
    await caughtUp(keyed);
    await expectProblem(/m2 has no --backup-recipient/);
    await lead(bare, cluster);
    const after = await write(bare);
    expect(await backupState(bare, true)).toMatchObject({
      encrypted: true,
      failing: true,
      safeRevision: BigInt(before),
      lastError: expect.stringContaining("the leader has no --backup-recipient"),
      lastErrorCause: BackupCause.RECIPIENTS,
    });

    await lead(keyed, cluster);
    await caughtUp(keyed);
    expect(await folder.survey()).toEqual({ spans: [[1, after]], findings: [] });
    expect(folder.names().filter((name) => /\.(gz|br)$/.test(name))).toEqual([]);
  });
});

describe("a check of the store", () => {
  it.each([
    ["the newest segment is deleted", "newest objects are missing", (names: string[]) => [names.findLast(isSegment)!]],
    ["an earlier segment is deleted", "is missing, before", (names: string[]) => [names.filter(isSegment).at(-2)!]],
    ["the snapshot is deleted", "no longer has a complete", (names: string[]) => [names.find(isSnapshot)!]],
    ["everything is deleted", "no longer has a complete", (names: string[]) => names],
  ])("reports that %s, and the leader repairs the backup", async (_, message, choose) => {
    using folder = new BackupFolder();
    await using member = await startMember(folder);
    for (let round = 0; round < 3; round++) await write(member).then(() => caughtUp(member));
    for (const name of choose(folder.names())) folder.remove(name);
    const { problems } = await backupState(member, true);
    expect(problems[0]?.message).toContain(message);
    // A new snapshot does not bring back the earlier points.
    const losses = message.includes("complete") ? [{ resolved: false }] : [];
    await expect
      .poll(async () => (await caughtUp(member)).problems, polling)
      .toMatchObject([{ resolved: true }, ...losses]);
    expect((await folder.survey()).spans.at(-1)?.[1]).toBe(4);
  });

  it("reports a truncated segment", async () => {
    using folder = new BackupFolder();
    await using member = await startMember(folder);
    await write(member).then(() => caughtUp(member));
    const name = folder.names().findLast(isSegment)!;
    truncateSync(join(folder.path, name), 10);
    expect((await backupState(member, true)).problems).toMatchObject([{ message: expect.stringContaining(name) }]);
  });

  it("reports a truncated manifest, and the leader stores another snapshot", async () => {
    using folder = new BackupFolder();
    await using member = await startMember(folder);
    const name = folder.names().find((each) => each.endsWith(".json"))!;
    truncateSync(join(folder.path, name), 10);
    expect((await backupState(member, true)).problems).toMatchObject([{ message: expect.stringContaining(name) }]);
    await vi.waitFor(
      async () => expect((await backupState(member, true)).problems).toMatchObject([{ resolved: true }]),
      polling,
    );
    expect((await folder.onlyTimeline()).snapshots).toHaveLength(2);
  });

  it("reports a member without --backup-url", async () => {
    using folder = new BackupFolder();
    await using cluster = await Cluster.create({ program: residentLitecd, size: 2, flags: quickTicks });
    await Promise.all([cluster.member(1).start(folder.flags), cluster.member(2).start()]);
    await lead(cluster.member(1), cluster);
    await caughtUp(cluster.member(2));
    expect(await backupState(cluster.member(2), true)).toMatchObject({
      configuredMembers: ["m1"],
      problems: [{ message: expect.stringContaining("member m2 has no --backup-url"), resolved: false }],
    });
  });
});

describe("a new timeline", () => {
  /** Each function changes a stopped member's data, and returns flags for its next start. */
  const changes: Record<string, (member: Member) => string[] | Promise<string[]>> = {
    "is emptied": (member) => {
      rmSync(member.dataDir, { recursive: true });
      return [];
    },
    "is restored from a snapshot": async (member) => {
      rmSync(member.dataDir, { recursive: true });
      await restoreSnapshot({
        snapshot: join(member.directory, "snapshot.db"),
        dataDir: member.dataDir,
        walDir: undefined,
        initialCluster: [{ name: member.name, peerUrls: [member.peerUrl] }],
        name: member.name,
        clusterToken: "etcd-cluster",
        hashCheck: "check",
        bumpRevision: 0n,
      });
      return [];
    },
    "is forced": () => ["--force-new-cluster"],
    "is rolled back to a copy of its data directory": (member) => {
      rmSync(member.dataDir, { recursive: true });
      cpSync(join(member.directory, "copy"), member.dataDir, { recursive: true });
      return [];
    },
  };

  it.each(Object.keys(changes))("begins when the cluster %s, and the old one is left alone", async (how) => {
    using folder = new BackupFolder();
    await using member = await startMember(folder, ["--backup-retention=1s", "--backup-snapshot-interval=1s"]);
    await member.end("SIGTERM");
    copyAsDiskImage(member.dataDir, join(member.directory, "copy"));
    await member.start();
    await write(member, 5);
    const { timeline } = await caughtUp(member);
    {
      await using client = createClient({ endpoints: member.endpoint });
      await client.maintenance.snapshot().save(join(member.directory, "snapshot.db"));
    }
    await member.end("SIGTERM");
    const before = folder.names();

    await member.start(await changes[how]!(member));
    await write(member, 20);
    const state = await caughtUp(member);
    expect(state.timeline).not.toBe(timeline);
    // Only a rollback is recognized by the contents of the store, which is reported.
    expect(state.problems).toHaveLength(how.includes("rolled back") ? 1 : 0);
    expect(folder.names().filter((name) => name.includes(timeline))).toEqual(before);
    await member.end("SIGTERM");
    await member.start();
    expect((await caughtUp(member)).timeline).toBe(state.timeline);
  });
});

function isSegment(name: string): boolean {
  return name.endsWith(".log.br");
}

function isSnapshot(name: string): boolean {
  return name.endsWith(".db.gz");
}
