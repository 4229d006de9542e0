/**
 * Replays etcdctl's recorded transcripts with litectl, against a real etcd and against litecd. The transcripts are not in the
 * repository: LITECD_GOLDEN names their folder, with replay.py in it. Every scenario is listed in scenarios.json, which only
 * grows, or has its expected differences in differences.ts.
 *
 * - LITECD_GOLDEN_ONLY chooses scenarios by pattern.
 * - LITECD_GOLDEN_RAISE=1 also replays the other scenarios as recorded, and adds those that pass to scenarios.json.
 */

import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { asAsked, etcdIn, isSingleFile, litectl, litecd as ours } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { transcriptsDirectory as folder, isProxied } from "../support/settings.js";
import { differences } from "./differences.js";
import { faults, mustPass, type Opponent, passAmended, passAsRecorded, raise } from "./ratchet.js";
import { type Replay, readVerdicts, replay, type Verdict } from "./replay.js";
import { type Resident, residentLitecd, residentLitectl } from "./resident.js";
import { amended, readTranscript, recordedNames, type Transcript, withStretchedDeadlines } from "./transcripts.js";

const only = new RegExp(process.env["LITECD_GOLDEN_ONLY"] ?? "");
const raising = process.env["LITECD_GOLDEN_RAISE"] === "1";

/** The server's command. The members of a cluster have a process each, since some are killed. */
function serverOf(opponent: Opponent, holds: Lane["holds"]): string {
  const server = asAsked(opponent === "etcd" ? etcdIn(realEtcdDirectory) : ours);
  const line = [server.command, ...server.args].join(" ");
  // Logins of all scenarios share the cores, and each must finish within etcdctl's dial timeout.
  const cheapLogins = "--bcrypt-cost=4";
  if (opponent === "etcd") return `${line} ${cheapLogins}`;
  const command = holds === isCluster || isProxied ? line : (residents?.litecd.command ?? line);
  // The transcripts were recorded with commands that start faster: no downgrade check may fall between two of them.
  return `${command} ${cheapLogins} --downgrade-check-time=10m`;
}

const program = [litectl.command, ...litectl.args].join(" ");
let residents: { readonly litectl: Resident; readonly litecd: Resident } | undefined;

beforeAll(async () => {
  if (folder === undefined || isSingleFile) return;
  residents = { litectl: await residentLitectl(program), litecd: await residentLitecd() };
});

afterAll(async () => {
  await residents?.litectl[Symbol.asyncDispose]();
  await residents?.litecd[Symbol.asyncDispose]();
});

const chosen = (names: readonly string[]): readonly string[] => names.filter((name) => only.test(name));

const replayMsMax = 8 * 60_000;
const opponents = ["etcd", "litecd"] as const;
const portBases: Readonly<Record<Opponent, number>> = { etcd: 24_300, litecd: 24_600 };

/** Scenarios that one replayer runs, beside the other lanes and on ports of its own. */
interface Lane {
  readonly holds: (transcript: Transcript) => boolean;
  /** More scenarios at a time would make the commands slower than the transcripts' waits allow. */
  readonly jobs: number;
  /** Stretches the transcripts' waits: the recorded CLI starts in 15 ms, and litectl's process takes ten times that. */
  readonly slow: number;
  readonly portOffset: number;
}

/** This one prints every 30 s, and expects one line: its wait of 31.5 s may be stretched, but not to 60 s. */
const isTimed = ({ name }: Transcript): boolean => name === "mirror-progress";
const isCluster = ({ cluster }: Transcript): boolean => (cluster?.members ?? 1) > 1;

/** Most of a scenario is waiting, so all lanes of both opponents run at once. */
const lanes: readonly Lane[] = [
  { holds: (each) => !isTimed(each) && !isCluster(each), jobs: 3, slow: 2, portOffset: 0 },
  { holds: isCluster, jobs: 2, slow: 2, portOffset: 180 },
  { holds: isTimed, jobs: 1, slow: 1.6, portOffset: 250 },
];

/** The transcript, with what differs by nature for this opponent replaced. */
function transcriptOf(opponent: Opponent, name: string): Transcript {
  const recorded = readTranscript(folder ?? "", name);
  const difference = passAmended(opponent).includes(name) ? differences[opponent][name] : undefined;
  return difference === undefined ? recorded : amended(recorded, difference);
}

/** Replays each transcript in its lane. */
async function replayAll(opponent: Opponent, transcripts: readonly Transcript[]): Promise<Map<string, Verdict>> {
  const replays = lanes.map(
    ({ holds, jobs, slow, portOffset }): Replay => ({
      replayer: join(folder ?? "", "replay.py"),
      transcripts: transcripts.filter(holds).map(withStretchedDeadlines),
      ctl: residents?.litectl.command ?? program,
      server: serverOf(opponent, holds),
      referenceCtl: join(realEtcdDirectory, "etcdctl"),
      jobs,
      slow,
      portBase: portBases[opponent] + portOffset,
    }),
  );
  const verdicts = await Promise.all(replays.filter((each) => each.transcripts.length > 0).map(replay));
  return new Map(verdicts.flatMap((each) => [...each]));
}

const replays = new Map<Opponent, Promise<ReadonlyMap<string, Verdict>>>();

/** The verdicts of one replay. The first call starts the replays against both opponents. */
function verdictsOf(opponent: Opponent): Promise<ReadonlyMap<string, Verdict>> {
  if (replays.size === 0) {
    for (const each of opponents) {
      const started = replayAll(
        each,
        chosen(mustPass(each)).map((name) => transcriptOf(each, name)),
      );
      // The call that asks for these verdicts gets the failure.
      started.catch(() => undefined);
      replays.set(each, started);
    }
  }
  return replays.get(opponent) ?? Promise.reject(new Error(`nothing is replayed against ${opponent}`));
}

describe.each(opponents)("litectl against %s", (opponent) => {
  if (folder === undefined) {
    it.skip("prints what etcdctl prints (LITECD_GOLDEN is not set)", () => undefined);
    return;
  }
  let verdicts: ReadonlyMap<string, Verdict> = new Map();

  beforeAll(async () => {
    verdicts = await verdictsOf(opponent);
    if (raising) await raiseWhatPasses(opponent);
  }, replayMsMax);

  it("holds every recorded scenario, or says why not", () => {
    const reasons = Object.keys(differences[opponent]);
    expect(faults(recordedNames(folder ?? ""), passAsRecorded(opponent), reasons)).toEqual([]);
  });

  const passes = (name: string): void => {
    const { outcome, detail } = verdicts.get(name) ?? { outcome: "never replayed", detail: "" };
    expect(outcome, detail).toBe("passed");
  };
  it.each(chosen(passAsRecorded(opponent)))("%s", passes);
  it.each(chosen(passAmended(opponent)))("%s, but for what differs by nature", passes);
});

/** Replays scenarios that are new or have a difference as they were recorded, and adds those that pass to the set. */
async function raiseWhatPasses(opponent: Opponent): Promise<void> {
  const candidates = chosen(recordedNames(folder ?? "")).filter((name) => !passAsRecorded(opponent).includes(name));
  const verdicts = await replayAll(
    opponent,
    candidates.map((name) => readTranscript(folder ?? "", name)),
  );
  for (const [name, { outcome, detail }] of verdicts)
    console.log(`${opponent}: ${name} as recorded: ${outcome}\n${detail}`);
  raise(
    opponent,
    candidates.filter((name) => verdicts.get(name)?.outcome === "passed"),
  );
}

describe("the sets of scenarios", () => {
  it("have a fault when one is in neither, in both, twice, or was never recorded", () => {
    expect(faults(["a", "b"], ["a"], ["b"])).toEqual([]);
    expect(faults(["a", "b", "new"], ["a"], ["b"])).toEqual(["new: no reason"]);
    expect(faults(["a", "b"], ["a", "b"], ["b"])).toEqual(["b: passes, and has a reason not to"]);
    expect(faults(["a"], ["a", "gone"], ["lost"])).toEqual(["gone: never recorded", "lost: never recorded"]);
    expect(faults(["a"], ["a", "a"], [])).toEqual(["a: twice"]);
  });
});

describe("a transcript that cannot be met as it stands", () => {
  const transcript: Transcript = {
    name: "status",
    cluster: { members: 1 },
    steps: [{ argv: ["etcdctl", "put"], exit: 0 }, { stdout: "3.8 and 3.7\n" }, { stdout: "3.7", note: null }],
  };

  it("is replayed with its texts exchanged one after the other, and without the steps left out", () => {
    const instead = [
      ["3.7", "3.6"],
      ["3.8", "3.7"],
    ] as const;
    expect(amended(transcript, { reason: "", instead, without: [1] })).toEqual({
      ...transcript,
      steps: [{ stdout: "3.7 and 3.6\n" }, { stdout: "3.6", note: null }],
    });
  });

  it("is refused when it does not say what is to be exchanged", () => {
    expect(() => amended(transcript, { reason: "", instead: [["3.9", "3.8"]] })).toThrow('status says nowhere "3.9"');
  });
});

it("stretches only the deadlines of steps that must succeed", () => {
  const argv = ["--command-timeout=500ms", "--command-timeout=2s", "--command-timeout=1m30s", "2s"];
  const steps = [0, 1].map((exit) => ({ argv, exit }));
  expect(withStretchedDeadlines({ name: "deadlines", steps }).steps).toEqual([
    { argv: ["--command-timeout=5000ms", "--command-timeout=20s", "--command-timeout=1m30s", "2s"], exit: 0 },
    { argv, exit: 1 },
  ]);
});

describe("reading the replayer", () => {
  it("tells passed, failed with its differences, and skipped", () => {
    const verdicts = readVerdicts([
      "FAIL get-missing",
      "  step 2 [etcdctl get nothing]",
      "    -expected",
      "    +actual",
      "ok   put-simple                                    0.6s",
      "skip utl-defrag (no --utl)",
      "1 passed, 1 failed",
    ]);
    expect(Object.fromEntries(verdicts)).toEqual({
      "get-missing": { outcome: "failed", detail: "\n  step 2 [etcdctl get nothing]\n    -expected\n    +actual" },
      "put-simple": { outcome: "passed", detail: "0.6s" },
      "utl-defrag": { outcome: "skipped", detail: "(no --utl)" },
    });
  });
});
