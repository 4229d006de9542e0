/** `doctor`: one look at all that goes wrong with clusters in practice. */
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
  static override summary = "Looks for what is wrong with the cluster, and says what helps";
  static override description =
    `Looks for what goes wrong with clusters in practice: quorum and leader, members that are silent, behind or hold other data, alarms,
space, history that is never compacted, leases that pile up, versions, URLs, certificates, clocks, slow disks and networks.

Asks the members at the URLs that their member list advertises, /metrics among them, and changes nothing. For a second it has them
write entries to their logs that do nothing, to see how long their disks take now. Each member reads all of its keys for the
comparison, one after the other, and where space is short all values are read, to name what takes it. What could not be looked at is
listed; with authentication on, that takes a user with the role root. A login needs a quorum: without one, only /metrics of
--endpoints is read, so name all members there.

The exit code is 0 if all is well, 1 if something needs attention, and 2 or more if that could not be found out.

-w json prints {"well": boolean, "members": number, "findings": [{"name", "level": "critical" or "warning", "member", "what",
"meaning", "help"}], "unseen": [{"name", "member", "why"}]}. Names stay as they are; "member" is left out where it is about all, and
"members" is 0 if their number is unknown.`;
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
    if (args.length > 0) throw badArguments("doctor takes no arguments: --endpoints says which cluster to look at");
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
      // A login needs a quorum, and with authentication on the member list needs a login.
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

const progressText = (): string => "asking the members";

/** Also without `--member`, which needs the member list. */
function withoutLogin(facts: SessionFacts): SessionFacts {
  const given = new Map([...facts.given].filter(([name]) => name !== "member"));
  return { ...facts, given, values: { ...facts.values, user: "" } };
}

/** 0 if all is well, 1 if something needs attention, 2 if that could not be found out. */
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

/** For `writeStyled`. Lines break at words. */
export function styledText(diagnosis: Diagnosis): string {
  const columns = columnsOf("stdout");
  return textOf(diagnosis, (paint, text) => {
    const lines = folded(escapeLineFeeds(text), columns);
    return paint === undefined ? harmless(bytesOf(lines)) : painted(paint, lines);
  });
}

const solidBlank = "\u00a0";

/** A command that somebody may copy stays on one line, if it can. */
function folded(text: string, columns: number): string {
  const solid = text.replaceAll(/'litectl [^']*'/g, (command) => command.replaceAll(" ", solidBlank));
  return filled(solid, columns, 2).replaceAll(solidBlank, " ");
}

/** No colour for the text itself. */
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

/** What has the same reason shares a line. */
function unseenLines(unseen: readonly Named<Unseen>[]): readonly string[] {
  const names = new Map<string, string[]>();
  for (const { name, member, why } of unseen) {
    const reason = `${member === undefined ? "" : `${member}, `}${why}`;
    names.set(reason, [...(names.get(reason) ?? []), name]);
  }
  return [...names].map(([reason, checked]) => `not looked at (${reason}): ${checked.join(", ")}`);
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
  if (exitCodeOf(diagnosis) === 0) return paint("green", `${members}: all is well.`);
  return `${members}: nothing was found, but not everything could be looked at.`;
}
