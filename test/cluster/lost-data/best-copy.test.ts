/** After a lost quorum: `doctor` and `utl status` rank the copies, and forcing a worse one is refused. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, vi } from "vitest";
import { DeleteRangeRequest, PutRequest } from "../../../proto/gen/etcd/rpc.js";
import { createClient } from "../../../src/client/index.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import { encodeCommand } from "../../../src/server/state/command-codec.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { litectl } from "../../cli/captured.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { ManagedCluster } from "../../support/managed.js";
import { litecd, Member } from "../../support/member.js";
import { BackupFolder, caughtUp, lead, polling, write } from "../backup/backup-folder.js";

interface Ranking {
  readonly copies: readonly { name: string; term?: number; index?: number; revision?: number; why?: string }[];
  readonly best?: string;
  readonly advice: readonly string[];
}

const force = ["--force-new-cluster"];

async function doctor(...flags: readonly string[]): Promise<Ranking> {
  const { stdout } = await litectl(["doctor", "-w=json", "--command-timeout=2s", ...flags]);
  return (JSON.parse(stdout) as { recovery: Ranking }).recovery;
}

async function status(...args: readonly string[]): Promise<Ranking> {
  const { stdout, stderr } = await litectl(["utl", "status", "-w=json", ...args]);
  expect(stderr).toBe("");
  return JSON.parse(stdout) as Ranking;
}

async function refusal(member: Member): Promise<string> {
  member.launch(force);
  expect(await member.gone()).toBe(2);
  return member.log;
}

const withoutLeader = (member: Member) =>
  vi.waitFor(async () => {
    expect(await (await fetch(`http://${member.endpoint}/metrics`)).text()).toContain("etcd_server_has_leader 0");
  }, polling);

it("ranks killed and restarted members with their backup, and forces a stale member only if the loss is accepted", async () => {
  using folder = new BackupFolder();
  const cluster = await Cluster.start({ program: litecd, size: 3, flags: [...folder.flags, ...quickTicks] });
  await using _ = { [Symbol.asyncDispose]: () => cluster.dispose() };
  const [fresh, lost, stale] = [cluster.member(1), cluster.member(2), cluster.member(3)];
  await lead(fresh, cluster);
  await caughtUp(fresh);
  const early = await write(stale, 3);
  await stale.end("SIGTERM");
  const late = await write(fresh, 20);
  await caughtUp(fresh);
  await Promise.all([fresh.end("SIGKILL"), lost.end("SIGKILL")]);

  const stopped = await status(stale.dataDir, fresh.dataDir, "--backup-url", folder.url);
  expect(stopped.best).toBe(fresh.dataDir);
  expect(stopped.copies).toMatchObject([
    { name: fresh.dataDir, revision: late },
    { name: "the backup", revision: late },
    { name: stale.dataDir, revision: early },
  ]);
  expect((await status(stale.dataDir, "--backup-url", folder.url)).advice.join()).toContain(`restore ${folder.url}`);

  // A restarted member serves no clients without a quorum, but reports its position.
  stale.launch();
  await vi.waitFor(() => expect(stale.log).toContain("failed to connect to peer"), polling);
  await withoutLeader(stale);
  const held = fetch(`http://${stale.endpoint}/version`).then(
    () => "served",
    () => "closed",
  );
  const running = await doctor("--endpoints", cluster.endpoints.join());
  expect(running.best).toBe("the backup");
  expect(running.copies.slice(0, 2)).toEqual([stopped.copies[1], { ...stopped.copies[2], name: stale.endpoint }]);
  await stale.end("SIGTERM");
  expect(await held).toBe("closed");

  expect(await refusal(stale)).toMatch(new RegExp(`the backup has later writes .*revision ${late}.*--accept-loss`));
  folder.unmount();
  expect(await refusal(fresh)).toContain("the backup cannot be compared");
  folder.mount();
  await using withoutUrl = await Member.create(litecd, ["--data-dir", fresh.dataDir]);
  expect(await refusal(withoutUrl)).toContain("has no --backup-url");
  await stale.start([...force, "--accept-loss"]);
  await write(stale);
  await caughtUp(stale);
  await stale.end("SIGTERM");

  // The old member has the longer log, but the forced cluster has written since.
  expect(await refusal(fresh)).toContain("was written later than this data");
  const split = await status(stale.dataDir, fresh.dataDir);
  expect([split.best, split.advice.join()]).toEqual([undefined, expect.stringContaining("cannot be ranked")]);
});

it("ranks the members of a cluster with certificates, and the file force-new-cluster can accept a loss", async () => {
  await using cluster = await ManagedCluster.start(3, quickTicks);
  const [fresh, lost, stale] = [cluster.member(0), cluster.member(1), cluster.member(2)];
  await stale.stop("SIGTERM");
  const { revision } = (await cluster.connect(cluster.admin, [fresh]).put("a", "1")).header;
  await lost.wipe();
  const files = Object.entries({ cacert: cluster.admin.ca, cert: cluster.admin.cert, key: cluster.admin.key });
  for (const [name, pem] of files) writeFileSync(join(cluster.directory, name), pem);
  const tls = files.map(([name]) => `--${name}=${join(cluster.directory, name)}`);
  const ranking = await doctor("--endpoints", fresh.clientUrl, ...tls);
  expect(ranking.copies[0]).toMatchObject({ name: `m1 (${fresh.clientUrl})`, revision: Number(revision) });
  expect(ranking.advice.join()).toMatch(/--force-new-cluster.*litecd join/);

  const file = join(stale.dataDir, "force-new-cluster");
  writeFileSync(file, "");
  expect(await cluster.join(stale).gone()).toBe(2);
  expect([stale.log, existsSync(file)]).toEqual([expect.stringContaining(`${fresh.address} has later writes`), false]);
  writeFileSync(file, "accept-loss\n");
  await cluster.join(stale).logged();
  expect(await cluster.connect(cluster.admin, [stale]).get("a")).toBeUndefined();
});

it("counts the uncommitted writes that forcing keeps, and changes no file", async () => {
  const cluster = await Cluster.start({ program: litecd, size: 2, flags: [...quickTicks, "--unsafe-no-fsync"] });
  await using _ = { [Symbol.asyncDispose]: () => cluster.dispose() };
  const member = cluster.member(1);
  const revision = await write(member, 2);
  await Promise.all(cluster.members.map((one) => one.end("SIGKILL")));
  const dir = join(member.dataDir, "member");
  const bodies: CommandBody[] = [
    { $case: "put", value: PutRequest.fromPartial({ key: Buffer.from("uncommitted") }) },
    { $case: "deleteRange", value: DeleteRangeRequest.fromPartial({ key: Buffer.from("missing") }) },
  ];
  const log = openLogStore({ dir });
  const { term, index } = log.initial.entries.at(-1)!;
  const entries = bodies.map((body, at) => {
    const data = encodeCommand({ origin: 1n, boot: 1, sequence: at }, body);
    return { term, index: index + 1 + at, kind: "command", data } as const;
  });
  // The member's own term is higher than that of its last entry.
  const hardState = { ...log.initial.hardState, term: term + 5, vote: undefined };
  log.append({ entries, hardState, truncateFrom: undefined, compact: undefined, install: undefined });
  log.close();

  const files = () => readdirSync(dir).map((name) => [name, readFileSync(join(dir, name), "base64")]);
  const before = files();
  const end = { term, index: index + 2 };
  expect((await status(member.dataDir)).copies).toMatchObject([{ ...end, revision: revision + 1 }]);
  expect(files()).toEqual(before);
  expect((await litectl(["utl", "hashkv", member.dataDir])).stdout).toContain(`, ${revision + 1}, `);

  member.launch();
  await withoutLeader(member);
  const position = (await (await fetch(`http://${member.endpoint}/position`)).json()) as object;
  expect(position).toMatchObject({ ...end, revisionMax: revision + 2 });
  expect((await litectl(["utl", "status", member.dataDir])).stderr).toContain("stop the running member");
  await member.end("SIGKILL");
  await member.start(force);
  await using client = createClient({ endpoints: member.endpoint });
  expect((await client.get("uncommitted"))?.modRevision).toBe(BigInt(revision + 1));
});

it("refuses --accept-loss without --force-new-cluster", async () => {
  await using member = await Member.create(litecd, ["--accept-loss"]);
  await expect(member.start()).rejects.toThrow("--accept-loss requires --force-new-cluster");
});
