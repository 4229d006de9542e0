/** `doctor`: checks a cluster for common problems. */

import type { Diagnosis } from "../../admin/health/diagnosis.js";
import { skippedCheckLines, summarize } from "../../admin/health/diagnosis-summary.js";
import type { ReportData } from "../../admin/values/report-json.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments, quietFailure } from "../failure.js";
import { maxLineWidth, wrapParagraphs } from "../output/help-text.js";
import type { ResultOf } from "../output/results.js";
import type { Session, SessionConfig } from "../session/session.js";
import { styled } from "../terminal/colours.js";
import { escapeControls, escapeLineFeeds } from "../terminal/control-characters.js";
import { ProgressLine } from "../terminal/progress-line.js";
import { oneLineOnTerminal, writeStyled } from "../terminal/streams.js";

export default class Doctor extends BaseCommand<typeof Doctor> {
  static override summary = "Checks the cluster for problems and suggests fixes";
  static override description =
    `Checks for common problems: quorum and leader; unreachable, lagging or inconsistent members; alarms; space; uncompacted history;
accumulating leases; versions; URLs; certificates; clocks; slow disks and networks; failing writes; continuous backup; clients
that dominate the load, leak watches or leases, or are at a limit.
Queries each member's API and /metrics at its advertised URLs, and changes no data. To measure disk latency, it writes no-op log
entries for one second. To compare data, each member in turn reads all its keys. If space is low, it reads all values to see what
takes space. A check that fails is a finding. Checks that the user or the server cannot run are listed as skipped.
With authentication enabled, a full check needs the root role. Without a quorum, login fails and
only /metrics is read, so list every member in --endpoints. Without a quorum, it also ranks the running members and their backup,
and prints the steps that recover the cluster from the best copy.
The exit code is 0 if the cluster is healthy, 1 if something needs attention, and 2 or more if its health could not be determined.
-w json prints {"well": boolean, "members": number, "findings": [{"name", "level": "critical" or "warning", "member", "what",
"meaning", "help"}], "unseen": [{"name", "member", "why"}]}. Check names are stable. "member" is omitted for cluster-wide entries,
and "members" is 0 if the number is unknown. If no check can run, "unseen" has the one name "all". With a continuous backup, there is also "backup": {"safe_revision", "safe_time", "lag_ms",
"earlier_problems"}, and "warnings" in it if there are any. Without a quorum, there is "recovery": {"copies": [{"name", "term", "index",
"revision", "revision_max"} or {"name", "why"}], "best", "advice"}.`;
  static override category = "cluster";
  static override isDestructive = false;
  static override examples = ["litectl doctor", "litectl doctor -w json | jq -r '.findings[].name'"];

  protected override readonly exitsLikeDiff = true;

  protected async execute({ args }: Call<typeof Doctor>): Promise<void> {
    if (args.length > 0) throw badArguments("'doctor' takes no arguments: select the cluster with --endpoints");
    const { examine, examineWithoutLogin } = await import("../../admin/health/diagnosis.js");
    const sessionConfig = await this.sessionConfig("report");
    let stage: "login" | "checks" | "output" = "login";
    try {
      // A login is a write, and has not failed until it has had as much time as the test writes.
      const { values, given } = sessionConfig;
      const dialTimeout = values.user === "" || given.has("dial-timeout") ? undefined : values["command-timeout"];
      await using session = await this.connect("report", { ...sessionConfig, dialTimeout });
      stage = "checks";
      const diagnosis = await ProgressLine.during(progressText, () => examine(session));
      stage = "output";
      await this.show(session, diagnosis);
    } catch (error) {
      if (stage === "output") throw error;
      const { Session: SessionClass } = await import("../session/session.js");
      // The login may have failed for lack of a quorum, so try again without logging in. If authentication is enabled, this second attempt
      // cannot read the member list.
      await using session = await SessionClass.open(withoutLogin(sessionConfig));
      const isLoginFailure = stage === "login" && sessionConfig.values.user !== "";
      const diagnosis = await ProgressLine.during(progressText, () =>
        examineWithoutLogin(session, error, isLoginFailure),
      ).catch(async (failure: unknown) => {
        const { errorText } = await import("../../admin/error-text.js");
        const unseen = [{ name: "all", why: errorText(failure) }];
        if (session.values["write-out"] === "json")
          await session.print(toReport({ findings: [], unseen, memberCount: 0, isOpen: true }));
        throw failure;
      });
      await this.show(session, diagnosis);
    }
  }

  private async show(session: Session, diagnosis: Diagnosis): Promise<void> {
    await (session.isHumanReadable ? writeStyled(styledText(diagnosis)) : session.print(toReport(diagnosis)));
    const exitCode = diagnosisExitCode(diagnosis);
    // Exit code 1 cannot be thrown, because the base command would change it to 2.
    if (exitCode === 2) throw quietFailure(exitCode);
    this.isResultNegative = exitCode === 1;
  }
}

const progressText = (): string => "checking the members";

/** Returns the configuration without the user. Also removes `--member`, because looking up a member requires a login. */
function withoutLogin(sessionConfig: SessionConfig): SessionConfig {
  const given = new Map([...sessionConfig.given].filter(([name]) => name !== "member"));
  return { ...sessionConfig, given, values: { ...sessionConfig.values, user: "" } };
}

/** Returns 0 if the cluster is healthy, 1 if something needs attention, and 2 if its health could not be determined. */
export function diagnosisExitCode({ findings, isOpen }: Diagnosis): 0 | 1 | 2 {
  if (findings.length > 0) return 1;
  return isOpen ? 2 : 0;
}

export function toReport(diagnosis: Diagnosis): ResultOf<"report"> {
  const { findings, unseen, memberCount, backup, recovery } = diagnosis;
  const data: ReportData = {
    well: diagnosisExitCode(diagnosis) === 0,
    members: memberCount,
    findings: findings.map(({ name, level, member, what, meaning, help }) => {
      return { name, level, member, what, meaning, help };
    }),
    unseen: unseen.map(({ name, member, why }) => ({ name, member, why })),
    recovery: recovery?.data,
    backup: backup && {
      safe_revision: backup.revision,
      ...(backup.isRevisionMin ? { revision_or_later: true } : {}),
      safe_time: backup.time,
      lag_ms: backup.lagMs,
      earlier_problems: backup.earlierProblems,
      warnings: backup.warnings.length === 0 ? undefined : backup.warnings,
    },
  };
  const rows = findings.map(({ level, name, member = "", what }) => [level, name, member, what]);
  return {
    kind: "report",
    text: formatDiagnosis(diagnosis, (_, text) => oneLineOnTerminal(text)),
    data,
    table: { columns: ["LEVEL", "NAME", "MEMBER", "FINDING"], rows },
  };
}

/** Formats the diagnosis for `writeStyled`, word-wrapped to the terminal width. */
export function styledText(diagnosis: Diagnosis): string {
  const columns = maxLineWidth("stdout");
  return formatDiagnosis(diagnosis, (paint, text) => {
    const lines = wrapText(escapeLineFeeds(text), columns);
    return paint === undefined ? escapeControls(byteTextToBytes(lines)) : styled(paint, lines);
  });
}

const nonBreakingSpace = "\u00a0";

/** Wraps text, keeping each quoted command on one line where possible so that it can be copied. */
function wrapText(text: string, columns: number): string {
  const unbreakable = text.replaceAll(/'(?:litectl|systemctl|journalctl|iostat|ping|ip) [^']*'/g, (command) =>
    command.replaceAll(" ", nonBreakingSpace),
  );
  return wrapParagraphs(unbreakable, columns, 2).replaceAll(nonBreakingSpace, " ");
}

/** Applies a colour to text; undefined leaves it plain. */
type Paint = (paint: "red" | "yellow" | "green" | "dim" | undefined, text: string) => string;

function formatDiagnosis(diagnosis: Diagnosis, paint: Paint): string {
  const found = diagnosis.findings.map(({ name, level, what, meaning, help }) => {
    const head = `${paint(level === "critical" ? "red" : "yellow", level)} ${paint("dim", name)}`;
    const lines = [`${what}.`, meaning, help].map((line) => paint(undefined, `  ${line}`));
    return `${head}\n${lines.join("\n")}\n`;
  });
  const unseen = skippedCheckLines(diagnosis).map((line) => paint("dim", line));
  const backup = backupLines(diagnosis).map((line) => paint(undefined, line));
  const summary = diagnosisExitCode(diagnosis) === 0 ? paint("green", summarize(diagnosis)) : summarize(diagnosis);
  const recovery = (diagnosis.recovery?.lines ?? []).map((line) => paint(undefined, line));
  return [...found, ...[...unseen, ...backup, ...recovery, summary].map((line) => `${line}\n`)].join("");
}

function backupLines({ backup }: Diagnosis): readonly string[] {
  if (backup === undefined) return [];
  return [
    backup.sentence,
    ...backup.warnings.map((message) => `Backup warning: ${message}`),
    ...backup.earlierProblems.map((message) => `Earlier backup problem: ${message}`),
  ];
}
