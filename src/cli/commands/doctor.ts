/** `doctor`: checks a cluster for common problems. */
import { bytesOf } from "../../base/go.js";
import { counted } from "../../base/shown-numbers.js";
import { badArguments, quietFailure } from "../../explore/failure.js";
import type { Diagnosis, Named } from "../../explore/health/diagnosis.js";
import type { Unseen } from "../../explore/health/facts.js";
import { listed } from "../../explore/health/judging.js";
import type { ReportData } from "../../explore/values/report-json.js";
import { asTrouble, BaseCommand, type Call, oclifFlags } from "../command.js";
import { columnsOf, filled } from "../output/help.js";
import { type ResultOf } from "../output/results.js";
import type { Session, SessionFacts } from "../session/session.js";
import { painted } from "../terminal/colours.js";
import { escapeLineFeeds, harmless } from "../terminal/control-characters.js";
import { ProgressLine } from "../terminal/progress-line.js";
import { writeStyled } from "../terminal/streams.js";

const flags = {} as const;

export default class Doctor extends BaseCommand<typeof flags> {
  static override summary = "Checks the cluster for problems and suggests fixes";
  static override description =
    `Checks for common problems: quorum and leader; unreachable, lagging or inconsistent members; alarms; space; uncompacted history;
accumulating leases; versions; URLs; certificates; clocks; slow disks and networks.
Queries each member's API and /metrics at its advertised URLs, and changes no data. To measure disk latency, it writes no-op log
entries for one second. To compare data, each member in turn reads all its keys. If space is low, all values are read to find what
uses it. Skipped checks are listed. With authentication enabled, a full check needs the root role. Without a quorum, login fails
and only /metrics of --endpoints is read, so list all members there.
The exit code is 0 if the cluster is healthy, 1 if something needs attention, and 2 or more if its health could not be determined.
-w json prints {"well": boolean, "members": number, "findings": [{"name", "level": "critical" or "warning", "member", "what",
"meaning", "help"}], "unseen": [{"name", "member", "why"}]}. Check names are stable. "member" is omitted for cluster-wide entries,
and "members" is 0 if the number is unknown.`;
  static override usage = "doctor";
  static override examples = ["litectl doctor", "litectl doctor -w json | jq -r '.findings[].name'"];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  private exitCode: 0 | 1 | 2 = 0;

  override async run(): Promise<void> {
    try {
      await super.run();
    } catch (error) {
      throw await asTrouble(error);
    }
    if (this.exitCode !== 0) throw quietFailure(this.exitCode);
  }

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    if (args.length > 0) throw badArguments("doctor takes no arguments: select the cluster with --endpoints");
    const { examine, examineWithoutLogin } = await import("../../explore/health/diagnosis.js");
    const facts = await this.sessionFacts("report");
    let isExamined = false;
    try {
      await using session = await this.connect("report", facts);
      const diagnosis = await ProgressLine.during(progressText, () => examine(session));
      isExamined = true;
      await this.show(session, diagnosis);
    } catch (error) {
      if (isExamined) throw error;
      const { Session: SessionClass } = await import("../session/session.js");
      // A login needs a quorum, and with authentication enabled the member list needs a login.
      await using session = await SessionClass.open(withoutLogin(facts));
      const diagnosis = await ProgressLine.during(progressText, () => examineWithoutLogin(session));
      if (diagnosis === undefined) throw error;
      await this.show(session, diagnosis);
    }
  }

  private async show(session: Session, diagnosis: Diagnosis): Promise<void> {
    await (session.isForPerson ? writeStyled(styledText(diagnosis)) : session.print(reportOf(diagnosis)));
    this.exitCode = exitCodeOf(diagnosis);
  }
}

const progressText = (): string => "checking the members";

/** Removes the user, and also `--member`, which needs the member list. */
function withoutLogin(facts: SessionFacts): SessionFacts {
  const given = new Map([...facts.given].filter(([name]) => name !== "member"));
  return { ...facts, given, values: { ...facts.values, user: "" } };
}

/** Returns 0 if the cluster is healthy, 1 if something needs attention, and 2 if its health could not be determined. */
export function exitCodeOf({ findings, isOpen }: Diagnosis): 0 | 1 | 2 {
  if (findings.length > 0) return 1;
  return isOpen ? 2 : 0;
}

export function reportOf(diagnosis: Diagnosis): ResultOf<"report"> {
  const { findings, unseen, memberCount } = diagnosis;
  const data: ReportData = {
    well: exitCodeOf(diagnosis) === 0,
    members: memberCount,
    findings: findings.map(({ name, level, member, what, meaning, help }) => {
      return { name, level, member, what, meaning, help };
    }),
    unseen: unseen.map(({ name, member, why }) => ({ name, member, why })),
  };
  const rows = findings.map(({ level, name, member = "", what }) => [level, name, member, what]);
  return {
    kind: "report",
    text: textOf(diagnosis, (_, text) => text),
    data,
    table: { columns: ["LEVEL", "NAME", "MEMBER", "FINDING"], rows },
  };
}

/** Formats the diagnosis for `writeStyled`, word-wrapped to the terminal width. */
export function styledText(diagnosis: Diagnosis): string {
  const columns = columnsOf("stdout");
  return textOf(diagnosis, (paint, text) => {
    const lines = folded(escapeLineFeeds(text), columns);
    return paint === undefined ? harmless(bytesOf(lines)) : painted(paint, lines);
  });
}

const solidBlank = "\u00a0";

/** Wraps text, keeping each quoted litectl command on one line where possible so that it can be copied. */
function folded(text: string, columns: number): string {
  const solid = text.replaceAll(/'litectl [^']*'/g, (command) => command.replaceAll(" ", solidBlank));
  return filled(solid, columns, 2).replaceAll(solidBlank, " ");
}

/** Applies a colour to text; undefined leaves it plain. */
type Paint = (paint: "red" | "yellow" | "green" | "dim" | undefined, text: string) => string;

function textOf(diagnosis: Diagnosis, paint: Paint): string {
  const found = diagnosis.findings.map(({ name, level, what, meaning, help }) => {
    const head = `${paint(level === "critical" ? "red" : "yellow", level)} ${paint("dim", name)}`;
    const lines = [`${what}.`, meaning, help].map((line) => paint(undefined, `  ${line}`));
    return `${head}\n${lines.join("\n")}\n`;
  });
  const unseen = unseenLines(diagnosis.unseen).map((line) => paint("dim", line));
  return [...found, ...(unseen.length === 0 ? [] : [`${unseen.join("\n")}\n`]), `${summary(diagnosis, paint)}\n`].join(
    "",
  );
}

/** Lists the skipped checks, one line per reason. */
function unseenLines(unseen: readonly Named<Unseen>[]): readonly string[] {
  const names = new Map<string, string[]>();
  for (const { name, member, why } of unseen) {
    const reason = `${member === undefined ? "" : `${member}, `}${why}`;
    names.set(reason, [...(names.get(reason) ?? []), name]);
  }
  return [...names].map(([reason, checked]) => `not checked (${reason}): ${checked.join(", ")}`);
}

function summary(diagnosis: Diagnosis, paint: Paint): string {
  const { findings, memberCount } = diagnosis;
  const members = memberCount === 0 ? "The cluster" : counted(memberCount, "member");
  const critical = findings.filter(({ level }) => level === "critical").length;
  const warnings = findings.length - critical;
  const parts = [
    ...(critical === 0 ? [] : [`${critical} critical`]),
    ...(warnings === 0 ? [] : [counted(warnings, "warning")]),
  ];
  if (parts.length > 0) return `${members}: ${listed(parts)}.`;
  if (exitCodeOf(diagnosis) === 0) return paint("green", `${members}: no problems found.`);
  return `${members}: some checks could not run; the others found no problems.`;
}
