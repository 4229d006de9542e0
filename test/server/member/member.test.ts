/** Opening a member's data, and the metrics of a member. */
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { type Logger, silentLogger } from "../../../src/runtime/logger.js";
import type { ServerConfig } from "../../../src/server/config/config.js";
import { type Member, openMember } from "../../../src/server/member/member.js";
import { readMetricsFrom } from "../../../src/server/member/metrics.js";
import { openSecurity } from "../../../src/server/member/tls-setup.js";
import { encodeChange } from "../../../src/server/raft/membership.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { encodeCommand } from "../../../src/server/state/command-codec.js";
import { StateStore } from "../../../src/server/state/file/state-file-connection.js";
import { createMetrics } from "../../../src/serving/metrics/definitions.js";
import { renderMetrics } from "../../../src/serving/metrics/prometheus-text.js";
import { memberVersionAt } from "../../support/versions.js";
import { configOf } from "../config/parse.js";
import { openStores, singleMemberBootstrap } from "../replica/one-member.js";

let dataDir = "";

beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), "litecd-member-"));
});

afterEach(() => {
  rmSync(dataDir, { recursive: true });
});

/**
 * Writes the data of an initial member that was removed from a two-member cluster. The removal is the last log entry and has been applied.
 */
function writeRemovedMember(): void {
  const [self, other] = [1n, 2n];
  const initialMembers = [self, other].map((id) => {
    return { id, name: `n${id}`, peerUrls: [`http://127.0.0.1:${id}`], clientUrls: [], learner: false };
  });
  const bootstrap = { ...singleMemberBootstrap, membership: { voters: [self, other], learners: [] }, initialMembers };
  const { log, state } = openStores(join(dataDir, "member"), bootstrap, (error) => {
    throw error;
  });
  const command = encodeCommand({ origin: self, boot: 1, sequence: 1 }, { $case: "memberRemove", value: { id: self } });
  const entries: readonly Entry[] = [
    { index: 2, term: 2, kind: "change", data: encodeChange({ op: "remove", member: self }, command) },
  ];
  const none = { truncateFrom: undefined, compact: undefined, install: undefined };
  log.append({ ...none, hardState: { term: 2, vote: self, commit: 2 }, entries });
  state.apply(entries);
  expect(state.reader.isRemoved(self)).toBe(true);
  state.close();
  log.close();
}

function config(): ServerConfig {
  return configOf(`--data-dir ${dataDir} --listen-peer-urls http://127.0.0.1:0`);
}

async function open(logger: Logger, metrics = createMetrics()): Promise<Member> {
  return openMember({
    config: config(),
    security: await openSecurity(config(), logger),
    logger,
    metrics,
    durable: "inline",
    signal: new AbortController().signal,
    onFatal: (error) => {
      throw error;
    },
  });
}

it("starts a member that has applied its own removal, since the others may still need it", async () => {
  writeRemovedMember();
  const warnings: string[] = [];
  const logger: Logger = { ...silentLogger, warn: (message) => void warnings.push(message) };
  const member = await open(logger);
  try {
    member.start();
    expect(member.replica.state.isRemoved(member.replica.status().memberId)).toBe(true);
    expect(member.replica.status().term).toBe(2);
    expect(warnings).toEqual([expect.stringMatching(/removed from the cluster/)]);
  } finally {
    await member.close();
  }
});

it("reports the size of the state database's WAL", async () => {
  const metrics = createMetrics();
  const member = await open(silentLogger, metrics);
  try {
    readMetricsFrom(metrics, member, config());
    const { size } = statSync(join(dataDir, "member", "state-1.db-wal"));
    expect(size).toBeGreaterThan(0);
    expect(await renderMetrics(metrics.all())).toContain(`\nlitecd_state_wal_size_in_bytes ${size}\n`);
  } finally {
    await member.close();
  }
});

it("reports the cluster version as clients see it, and sets the previous version's gauge to 0", async () => {
  const metrics = createMetrics();
  const member = await open(silentLogger, metrics);
  const shown = async () => (await renderMetrics(metrics.all())).match(/^etcd_cluster_version\{.*$/gm);
  try {
    readMetricsFrom(metrics, member, config());
    member.start();
    expect(await shown()).toBeNull();
    await member.replica.propose({ $case: "clusterVersionSet", value: { version: memberVersionAt(-1) } });
    expect(await shown()).toEqual(['etcd_cluster_version{cluster_version="3.6"} 1']);
    await member.replica.propose({ $case: "clusterVersionSet", value: { version: memberVersionAt(0) } });
    expect(await shown()).toEqual([
      'etcd_cluster_version{cluster_version="3.6"} 0',
      'etcd_cluster_version{cluster_version="3.7"} 1',
    ]);
  } finally {
    await member.close();
  }
});

it("refuses to start if the cluster version is newer, and releases the data directory", async () => {
  const first = await open(silentLogger);
  await first.close();
  const state = new StateStore({ dir: join(dataDir, "member"), file: "state-1.db", mode: "existing" });
  state.write(() => state.tables.meta.putText("cluster_version", memberVersionAt(1)));
  state.close();
  const refusal = `invalid downgrade; server version is lower than determined cluster version: the cluster's member version is ${memberVersionAt(1)}`;
  await expect(open(silentLogger)).rejects.toThrow(refusal);
  await expect(open(silentLogger)).rejects.toThrow(refusal);
});
