/** `backup status` against a stub server and against etcd. */
import { describe, expect, it } from "vitest";
import type { DeepPartial } from "../../../proto/gen/etcd/rpc.js";
import { type BackupState, BackupStatusResponse } from "../../../proto/gen/litecd/backup.js";
import { backupStatusReport } from "../../../src/cli/backup/backup-status-report.js";
import { backupState, nowMs } from "../../admin/health/fake-facts.js";
import { startGrpcStub } from "../../support/network/grpc-stub.js";
import { startEtcd } from "../../support/real-etcd.js";
import { litectl } from "../captured.js";

async function status(change: DeepPartial<BackupState>, ...flags: string[]) {
  const response = BackupStatusResponse.encode({ header: undefined, state: backupState(change) }).finish();
  await using stub = await startGrpcStub({ response });
  return await litectl(["backup", "status", `--endpoints=${stub.endpoint}`, ...flags]);
}

const recovered = {
  lagMs: 250n,
  revision: 103n,
  lastError: "access denied",
  lastErrorTimeMs: BigInt(nowMs - 120_000),
  problems: [{ message: "the backup has a gap after revision 7", resolved: true }],
};

describe("backup status", () => {
  it("shows the backup's position, and errors from which it has recovered", () => {
    expect(backupStatusReport(backupState(recovered), [], nowMs).text).toBe(`\
Status:            healthy
URL:               s3://bucket/prod
Timeline:          00112233aabbccdd
Encryption:        age
Newest safe write: revision 100, 2026-06-01T11:58:30.000Z (1m30s ago)
Cluster revision:  103
Lag:               250ms
Last snapshot:     2026-06-01T11:00:00.000Z (1h0m0s ago)
Last error:        2026-06-01T11:58:00.000Z (2m0s ago), recovered: access denied
Earlier problem:   the backup has a gap after revision 7
`);
  });

  it("prints JSON and a table, and exits with 0 for a healthy backup", async () => {
    const { exitCode, stdout } = await status(recovered, "-w=json");
    expect(exitCode).toBe(0);
    expect(JSON.parse(stdout)).toEqual({
      healthy: true,
      reasons: [],
      url: "s3://bucket/prod",
      timeline: "00112233aabbccdd",
      encrypted: true,
      revision: 103,
      safe_revision: 100,
      safe_time: "2026-06-01T11:58:30.000Z",
      lag_ms: 250,
      snapshot_time: "2026-06-01T11:00:00.000Z",
      uploading_snapshot: false,
      failing: false,
      last_error: "access denied",
      last_error_time: "2026-06-01T11:58:00.000Z",
      problems: recovered.problems,
    });
    expect((await status({}, "-w=table")).stdout).toMatch(/│ +Status │ +healthy │/);
    const inexact = await status({ safeRevisionOrLater: true }, "-w=json");
    expect(JSON.parse(inexact.stdout)).toMatchObject({ safe_revision: 100, revision_or_later: true });
  });

  it.each<[DeepPartial<BackupState>, string]>([
    [{ url: "" }, "not configured; to enable continuous backup, start every member with --backup-url"],
    [{ url: "", configuredMembers: ["m2"] }, "the leader has no --backup-url; it is set only on m2"],
    [{ safeIndex: 0n }, "nothing can be restored from the backup yet"],
    [{ safeIndex: 0n, failing: true }, "Newest safe write: unknown"],
    [{ failing: true, lastError: "access denied" }, "the backup is failing: access denied"],
    [{ problems: [{ message: "an object is missing" }] }, "an object is missing"],
    [{ lagMs: 33_000n }, "the backup is 33s behind, more than the limit of 32s"],
  ])("exits with 1 for an unhealthy backup: %#", async (change, reason) => {
    expect(await status(change)).toEqual({ exitCode: 1, stdout: expect.stringContaining(`${reason}\n`), stderr: "" });
  });

  it("takes the limit of the lag from --max-lag", async () => {
    expect((await status({ lagMs: 60_000n }, "--max-lag=1m")).exitCode).toBe(0);
    expect((await status({ lagMs: 1001n }, "--max-lag=1s")).exitCode).toBe(1);
    expect((await status({}, "--max-lag=-1s")).exitCode).toBe(128);
  });

  it("keeps the server's text on one line, and tolerates an impossible time", async () => {
    const { stdout } = await status({ failing: true, lastError: "x\nStatus: healthy", lastErrorTimeMs: 2n ** 62n });
    expect(stdout.match(/^Status:.*/gm)).toEqual([expect.stringMatching(/ unhealthy$/)]);
  });

  it("refuses a URL as an argument", async () => {
    expect(await status({}, "s3://bucket/prod")).toMatchObject({
      exitCode: 128,
      stderr: expect.stringContaining("backup list"),
    });
  });

  it("refers to snapshot agent on etcd", async () => {
    await using etcd = await startEtcd();
    const stderr = expect.stringMatching(/^Error: this server has no continuous backup.*snapshot agent'\n$/);
    expect(await litectl(["backup", "status", `--endpoints=${etcd.endpoint}`])).toEqual({
      exitCode: 1,
      stdout: "",
      stderr,
    });
  });
});
