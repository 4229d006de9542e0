/** How `doctor` fetches and shows the status of continuous backup. checks.test.ts covers the findings. */
import { describe, expect, it } from "vitest";
import { BackupCause, type BackupState } from "../../../proto/gen/litecd/backup.js";
import { fetchBackup } from "../../../src/admin/health/backup-checks.js";
import { diagnose } from "../../../src/admin/health/diagnosis.js";
import type { Probe } from "../../../src/admin/members/member-reachability.js";
import { diagnosisExitCode, toReport } from "../../../src/cli/commands/doctor.js";
import { EtcdError } from "../../../src/client/index.js";
import { backedUp, backupState, cluster, member, metrics } from "./fake-facts.js";

const plain = member(1);
const configured = member(1, { metrics: metrics("litecd_backup_lag_seconds 0") });

/** Diagnoses one member that responds to the call without a check with `quick`, and to the call with a check with `full`. */
async function examine(one: typeof plain, quick: BackupState | Error, full = quick) {
  const backupStatus = async ({ check }: { readonly check: boolean }) => {
    const state = check ? full : quick;
    if (state instanceof Error) throw state;
    return { state };
  };
  const probe = { cluster: { client: { raw: { backup: { backupStatus } } }, at: () => ({}) }, timeoutMs: 1 };
  const diagnosis = diagnose(cluster([one], await fetchBackup(probe as unknown as Probe, [one], one.endpoint)));
  const skipped = diagnosis.unseen.filter(({ name }) => name.startsWith("backup-"));
  return { exitCode: diagnosisExitCode(diagnosis), found: diagnosis.findings.map(({ name }) => name), skipped };
}

describe("doctor", () => {
  it.each([
    ["12:00:30", "0s ago"],
    ["14:00:00", "2h0m0s in the future"],
  ])("shows a write of %s at noon as %s", (time, age) => {
    const safeTimeMs = BigInt(Date.parse(`2026-06-01T${time}Z`));
    expect(toReport(diagnose(backedUp({ safeTimeMs }))).text).toContain(`as of ${age};`);
  });

  it("shows the age of the newest safe write", () => {
    const { text, data } = toReport(diagnose(backedUp({ lagMs: 1250n })));
    expect(text).toContain("The newest write in the backup is revision 100, as of 1m30s ago; the lag is 1.3s.\n");
    expect(data["backup"]).toEqual({
      safe_revision: 100n,
      safe_time: "2026-06-01T11:58:30.000Z",
      lag_ms: 1250n,
      earlier_problems: [],
    });
    expect(toReport(diagnose(backedUp({ safeRevisionOrLater: true }))).text).toContain(
      "is revision 100 or later, as of",
    );
  });

  it("mentions a gap that the backup has passed, without counting it as a finding", () => {
    const gap = { message: "a gap after revision 7", resolved: true };
    const { text, data } = toReport(diagnose(backedUp({ problems: [gap] })));
    expect(text).toContain("Earlier backup problem: a gap after revision 7\n");
    expect(data).toMatchObject({ well: true, backup: { earlier_problems: [gap.message] } });
    const open = toReport(diagnose(backedUp({ problems: [{ ...gap, resolved: false }] })));
    expect(open.data).toMatchObject({ well: false, backup: { earlier_problems: [] } });
  });

  it.each([
    [BackupCause.RECIPIENTS, "Give every member the same --backup-recipient"],
    [BackupCause.CREDENTIALS, "Fix the leader's IAM role"],
    [BackupCause.UNCLASSIFIED, "check that the leader can write"],
    [99 as BackupCause, "check that the leader can write"],
  ])("gives advice that fits the cause %i, whatever the message says", (lastErrorCause, advice) => {
    const lastError = "cannot write file:///--backup-recipient";
    expect(toReport(diagnose(backedUp({ failing: true, lastError, lastErrorCause }))).text).toContain(advice);
  });

  it("advises the same recipients if a member lacks them", () => {
    const problems = [{ message: "member m1 has no key", cause: BackupCause.RECIPIENTS }];
    const { text } = toReport(diagnose(backedUp({ problems })));
    expect(text).toContain("Give every member the same --backup-recipient");
  });

  it("advises on stale credentials, and reports them once when uploads fail too", () => {
    const cause = BackupCause.CREDENTIALS;
    const problems = [{ message: "the renewal failed", cause }];
    expect(toReport(diagnose(backedUp({ problems }))).text).toContain("Fix the leader's IAM role");
    const { findings } = diagnose(
      backedUp({ problems, failing: true, lastError: "cannot write a", lastErrorCause: cause }),
    );
    expect(findings.map(({ name }) => name)).toEqual(["backup-behind"]);
  });

  it("marks a revision that is only a lower bound in JSON", () => {
    const { data } = toReport(diagnose(backedUp({ safeRevisionOrLater: true })));
    expect(data["backup"]).toMatchObject({ safe_revision: 100n, revision_or_later: true });
  });

  it("reports the problems that the listing finds", async () => {
    const full = backupState({ problems: [{ message: "an object is missing" }] });
    expect(await examine(configured, backupState(), full)).toEqual({
      exitCode: 1,
      found: ["backup-problem"],
      skipped: [],
    });
  });

  it("reports a listing that times out, and still evaluates the status", async () => {
    const timeout = new Error("timed out");
    expect(await examine(configured, backupState(), timeout)).toEqual({
      exitCode: 1,
      found: ["check-failed"],
      skipped: [],
    });
    expect(await examine(configured, backupState({ failing: true }), timeout)).toMatchObject({
      found: ["backup-behind", "check-failed"],
    });
  });

  it("reports a short lag only if the listing times out too", async () => {
    const late = backupState({ lagMs: 9000n });
    expect(await examine(configured, late)).toMatchObject({ exitCode: 0, found: [] });
    expect(await examine(configured, late, new Error("timed out"))).toMatchObject({
      exitCode: 1,
      found: ["backup-behind", "check-failed"],
    });
  });

  it("mentions a denied call only if a member has a backup URL", async () => {
    const denied = new EtcdError("permission denied", {
      code: "PermissionDenied",
      grpcStatus: 7,
      outcome: "not-applied",
    });
    expect(await examine(plain, denied)).toEqual({ exitCode: 0, found: [], skipped: [] });
    expect(await examine(configured, denied)).toMatchObject({ exitCode: 0, found: [], skipped: { length: 3 } });
  });
});
