/**
 * The Cluster view: current load and latency of the cluster and of each member. Charts show the samples collected since the console
 * started.
 */
import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type {
  BackupView,
  CertificateView,
  ClusterResponse,
  ClusterSample,
  DoctorResponse,
  Load,
  MemberView,
} from "../../cluster-messages.js";
import { callApi, download } from "../api-client.js";
import { ConfirmDialog, ErrorMessage, useWork } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { notifyFailure } from "../controls/notices.js";
import { counted, duration, number, printable, size } from "../format.js";
import { usePollCounter, useRequest } from "../hooks.js";
import { type Point, timeSpanMs, toCurves } from "../sparkline.js";

const pollMs = 2_000;
const samplesMax = 1_800;

/** Polls the cluster's state and accumulates the samples, since each request fetches only the new ones. */
function useCluster(): ClusterResponse & { readonly problem: string } {
  const beat = usePollCounter(pollMs);
  const accumulated = useRef<ClusterResponse & { beat: number; since: number }>({
    members: [],
    moments: [],
    beat,
    since: 0,
  });
  const lastMs = accumulated.current.moments.at(-1)?.timeMs ?? 0;
  if (accumulated.current.beat !== beat) Object.assign(accumulated.current, { beat, since: lastMs });
  const { response, problem } = useRequest("cluster", { since: accumulated.current.since }, beat);
  if (response !== undefined) {
    const moments = [...accumulated.current.moments, ...response.moments.filter(({ timeMs }) => timeMs > lastMs)].slice(
      -samplesMax,
    );
    accumulated.current = { ...response, moments, beat, since: accumulated.current.since };
  }
  // After a failed poll, "healthy" would be a guess.
  return { ...accumulated.current, ...(problem !== "" && { backup: undefined }), problem };
}

const perSecond = (value: number): string => `${number(value)}/s`;
const inMs = (value: number): string => `${number(value)} ms`;

export function ClusterView(): JSX.Element {
  const { members, moments, note, backup, certificates = [], problem } = useCluster();
  const isReachable = members.some(({ role }) => role !== "silent");
  const clusterChart = (
    title: string,
    name: Exclude<keyof ClusterSample, "timeMs" | "members">,
    format: ChartProps["format"],
  ): JSX.Element => (
    <div class="card tile">
      <Chart
        title={title}
        now={isReachable ? moments.at(-1)?.[name] : undefined}
        points={moments.map((one) => ({ timeMs: one.timeMs, value: one[name] }))}
        format={format}
      />
    </div>
  );
  return (
    <main class="page">
      <div class="title">
        <h1>Cluster</h1>
        <div class="tools">
          <SnapshotButton />
        </div>
      </div>
      <p class="facts">
        Charts span {duration(timeSpanMs(moments) / 1000)}. Gaps are periods when the console was idle.
      </p>
      <ErrorMessage text={problem} />
      {note !== undefined && <p class="caution">{note}</p>}
      <div class="tiles">
        {clusterChart("Calls", "callsPerSecond", perSecond)}
        {clusterChart("Writes", "writesPerSecond", perSecond)}
        {clusterChart("Size", "sizeBytes", size)}
      </div>
      {backup !== undefined && <Backup backup={backup} />}
      {certificates.length > 0 && <Certificates certificates={certificates} />}
      <div class="toolbar">
        <h2>Members</h2>
      </div>
      <ul class="card members" aria-label="Members">
        {members.map((member) => (
          <Member key={member.id} member={member} moments={moments} />
        ))}
      </ul>
      {note === undefined && <Checks />}
    </main>
  );
}

/** Without a quorum, the download needs a confirmation. */
function SnapshotButton(): JSX.Element {
  const [doubt, setDoubt] = useState<string>();
  const work = useWork();
  const request = async (allowsStale: boolean): Promise<void> => {
    const response = await callApi("snapshot", { allowsStale });
    setDoubt("doubt" in response ? response.doubt : undefined);
    if ("path" in response) download(response);
  };
  const action = { words: "Download anyway", variant: "danger", act: () => request(true) } as const;
  return (
    <>
      <button
        type="button"
        aria-busy={work.isBusy}
        onClick={() => work.begin(() => request(false).catch(notifyFailure))}
      >
        <Icon name="download" /> Download a snapshot
      </button>
      {doubt !== undefined && (
        <ConfirmDialog
          title="Download a possibly stale snapshot?"
          {...{ action, work }}
          onClose={() => setDoubt(undefined)}
        >
          <p>No member has a quorum: {printable(doubt)}.</p>
        </ConfirmDialog>
      )}
    </>
  );
}

const backupClasses: Readonly<Record<string, string>> = { healthy: "good", unhealthy: "critical" };

const paragraphs = (texts: readonly string[], style: string): JSX.Element[] =>
  texts.map((text) => (
    <p key={text} class={style}>
      {printable(text)}
    </p>
  ));

function Backup({ backup: { state, facts, faults, warnings } }: { readonly backup: BackupView }): JSX.Element {
  return (
    <section class="card tile backup" aria-label="Continuous backup">
      <h2>
        Continuous backup <span class={`badge ${backupClasses[state] ?? ""}`}>{state}</span>
      </h2>
      <p class="note">{printable(facts.join(" · "))}</p>
      {paragraphs(faults, "problem")}
      {paragraphs(warnings, "caution")}
    </section>
  );
}

const levelClasses = { critical: "problem", warning: "caution" };

function Checks(): JSX.Element {
  const [report, setReport] = useState<DoctorResponse>();
  const { isBusy, problem, begin } = useWork();
  const run = async (): Promise<void> => {
    setReport(undefined);
    const { findings, notes } = await callApi("doctor", {});
    setReport({ findings, notes: [...notes, `Checked on ${new Date().toLocaleString()}.`] });
  };
  return (
    <section class="card tile checks" aria-label="Checks" aria-live="polite">
      <p>
        <button type="button" onClick={() => begin(run)}>
          {isBusy ? "Checking …" : "Run all checks"}
        </button>
      </p>
      <ErrorMessage text={problem} />
      {report?.findings.map(({ level, what, meaning, help }) =>
        paragraphs([`${what}. ${meaning} ${help}`], levelClasses[level]),
      )}
      {paragraphs(
        report?.notes ?? ["Runs litectl doctor. Each member reads all its keys. No data is changed."],
        "note",
      )}
    </section>
  );
}

function Certificates({ certificates }: { readonly certificates: readonly CertificateView[] }): JSX.Element {
  return (
    <section class="card tile certificates" aria-label="Client certificates">
      <h2>Client certificates that expire next</h2>
      {certificates.map(({ level, what, help }) => (
        <p key={what + help} class={level === undefined ? "note" : levelClasses[level]}>
          {printable(level === undefined ? what : `${what}. ${help}`)}
        </p>
      ))}
    </section>
  );
}

const roleClasses: Readonly<Record<string, string>> = { leader: "good", silent: "critical", learner: "warning" };

function Member({
  member,
  moments,
}: {
  readonly member: MemberView;
  readonly moments: readonly ClusterSample[];
}): JSX.Element {
  const { id, name, role, problem, version, lag } = member;
  // All members share one scale, so that an outlier is easy to spot.
  const chart = (title: string, of: keyof Load, format: ChartProps["format"]): JSX.Element => {
    const most = Math.max(
      0,
      ...moments.map(({ members }) => Math.max(...Object.values(members).map((load) => load[of] ?? 0))),
    );
    const points = moments.map(({ timeMs, members }) => ({ timeMs, value: members[id]?.[of] }));
    return <Chart title={title} now={member[of]} points={points} most={most} format={format} />;
  };
  return (
    <li aria-label={printable(name)}>
      <div class="who">
        <h3>
          {printable(name)}{" "}
          <span class={`badge ${roleClasses[role] ?? ""}`}>{role === "silent" ? "unreachable" : role}</span>
        </h3>
        <p class="note">
          <code>{id}</code>
          {version !== undefined && ` · ${version}`}
        </p>
        <Addresses label="Clients" urls={member.clientUrls} />
        <Addresses label="Peers" urls={member.peerUrls} />
        {lag !== undefined && (lag > 0 || member.readMs !== undefined) && (
          <p class="note">{lag === 0 ? "up to date" : `${counted(lag, "change")} behind`}</p>
        )}
        {problem !== undefined && <p class="note deleted">{printable(problem)}</p>}
      </div>
      {chart("Calls", "callsPerSecond", perSecond)}
      {chart("Read latency", "readMs", inMs)}
      {chart("Fsync latency", "fsyncMs", inMs)}
      <Space member={member} />
    </li>
  );
}

/** Lists a member's URLs. The list can be empty: a member that has never started has no client URLs. */
function Addresses({ label, urls }: { readonly label: string; readonly urls: readonly string[] }): JSX.Element {
  if (urls.length === 0) return <></>;
  return (
    <p class="note">
      {label}: <code>{printable(urls.join(", "))}</code>
    </p>
  );
}

function Space({ member }: { readonly member: MemberView }): JSX.Element {
  const { sizeBytes, inUseBytes, countedBytes, quotaBytes } = member;
  const percent = countedBytes === undefined || !quotaBytes ? undefined : (100 * countedBytes) / quotaBytes;
  return (
    <div class="chart">
      <p>
        <span>Size</span> <b>{size(sizeBytes)}</b>
      </p>
      {percent !== undefined && (
        <span class="meter">
          <span style={{ width: `${Math.min(100, percent)}%` }} />
        </span>
      )}
      {percent !== undefined && (
        <span class="note">
          {percent < 1 ? "under 1" : Math.round(percent)} % of {size(quotaBytes)}, {size(inUseBytes)} in use
        </span>
      )}
    </div>
  );
}

interface ChartProps {
  readonly title: string;
  readonly now: number | undefined;
  readonly points: readonly Point[];
  /** The maximum of the scale. Defaults to the largest value in `points`. */
  readonly most?: number;
  readonly format: (value: number) => string;
}

function Chart({ title, now, points, most, format }: ChartProps): JSX.Element {
  const peak = Math.max(0, ...points.map(({ value }) => value ?? 0));
  const curves = toCurves(points, Math.max(1, most ?? peak) * 1.1);
  const lines = curves.map((curve) => curve.map(([x, y]) => `${x.toFixed(2)} ${y.toFixed(1)}`).join("L"));
  const areas = curves.map((curve, at) => `M${curve[0]?.[0]} 100L${lines[at]}V100z`);
  return (
    <div class="chart">
      <p>
        <span>{title}</span> <b>{now === undefined ? "–" : format(now)}</b>
        {peak > (now ?? 0) && <span class="peak">peak {format(peak)}</span>}
      </p>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
        <path class="area" d={areas.join("")} />
        <path class="curve" d={lines.map((line) => `M${line}h0`).join("")} />
      </svg>
    </div>
  );
}
