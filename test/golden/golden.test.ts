/**
 * Replays recorded etcdctl transcripts with litectl, against etcd and against litecd. The transcripts are not in the repository: set
 * LITECD_GOLDEN to their directory, which also contains replay.py. Every scenario is either listed in scenarios.json, or
 * has its known differences in differences.ts.
 *
 * - LITECD_GOLDEN_ONLY selects scenarios by regular expression.
 * - LITECD_GOLDEN_RAISE=1 also replays the other scenarios as recorded, and adds those that pass to scenarios.json.
 */

import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { etcdIn, isStandalone, litectl, litecd as ours, withProxyIfEnabled } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { transcriptsDirectory as folder, isProxied } from "../support/settings.js";
import { differences } from "./differences.js";
import { type ReplayOptions, readVerdicts, replay, type Verdict } from "./replay.js";
import { type Resident, residentLitecd, residentLitectl } from "./resident.js";
import {
  addPassing,
  findListErrors,
  mustPass,
  passAmended,
  passAsRecorded,
  type ServerKind,
} from "./scenario-lists.js";
import {
  applyDifference,
  readTranscript,
  recordedNames,
  type Transcript,
  withStretchedDeadlines,
} from "./transcripts.js";

const only = new RegExp(process.env["LITECD_GOLDEN_ONLY"] ?? "");
const isAddingScenarios = process.env["LITECD_GOLDEN_RAISE"] === "1";

/** Returns the command that starts a server. Each cluster member gets its own process, because some scenarios kill members. */
function serverCommand(serverKind: ServerKind, matches: Lane["matches"]): string {
  const server = withProxyIfEnabled(serverKind === "etcd" ? etcdIn(realEtcdDirectory) : ours);
  const line = [server.command, ...server.args].join(" ");
  // Concurrent scenarios share the CPUs, and each login must finish within etcdctl's dial timeout.
  const cheapLogins = "--bcrypt-cost=4";
  if (serverKind === "etcd") return `${line} ${cheapLogins}`;
  const command = matches === isCluster || isProxied ? line : (residents?.litecd.command ?? line);
  // litectl starts more slowly than the recorded CLI, so a periodic downgrade check could otherwise run between two steps.
  return `${command} ${cheapLogins} --downgrade-check-time=10m`;
}

const program = [litectl.command, ...litectl.args].join(" ");
let residents: { readonly litectl: Resident; readonly litecd: Resident } | undefined;

beforeAll(async () => {
  if (folder === undefined || isStandalone) return;
  residents = { litectl: await residentLitectl(program), litecd: await residentLitecd() };
});

afterAll(async () => {
  await residents?.litectl[Symbol.asyncDispose]();
  await residents?.litecd[Symbol.asyncDispose]();
});

const chosen = (names: readonly string[]): readonly string[] => names.filter((name) => only.test(name));

const replayMsMax = 8 * 60_000;
const serverKinds = ["etcd", "litecd"] as const;
const portBases: Readonly<Record<ServerKind, number>> = { etcd: 24_300, litecd: 24_600 };

/** A group of scenarios run by one replayer process, in parallel with the other lanes and on its own ports. */
interface Lane {
  readonly matches: (transcript: Transcript) => boolean;
  /** Number of concurrent scenarios. With more, commands would be slower than the transcripts' waits allow. */
  readonly jobs: number;
  /** Multiplier for the transcripts' waits. The recorded CLI starts in 15 ms, and litectl takes ten times as long. */
  readonly slow: number;
  readonly portOffset: number;
}

/** This scenario prints every 30 s and expects one line, so its 31.5 s wait must be stretched to less than 60 s. */
const isTimed = ({ name }: Transcript): boolean => name === "mirror-progress";
const isCluster = ({ cluster }: Transcript): boolean => (cluster?.members ?? 1) > 1;

/** Scenarios spend most of their time waiting, so all lanes run concurrently for both servers. */
const lanes: readonly Lane[] = [
  { matches: (each) => !isTimed(each) && !isCluster(each), jobs: 3, slow: 2, portOffset: 0 },
  { matches: isCluster, jobs: 2, slow: 2, portOffset: 180 },
  { matches: isTimed, jobs: 1, slow: 1.6, portOffset: 250 },
];

/** Returns the transcript with this server's known differences applied. */
function loadTranscript(serverKind: ServerKind, name: string): Transcript {
  const recorded = readTranscript(folder ?? "", name);
  const difference = passAmended(serverKind).includes(name) ? differences[serverKind][name] : undefined;
  return difference === undefined ? recorded : applyDifference(recorded, difference);
}

/** Replays each transcript in its lane. */
async function replayAll(serverKind: ServerKind, transcripts: readonly Transcript[]): Promise<Map<string, Verdict>> {
  const replays = lanes.map(
    ({ matches, jobs, slow, portOffset }): ReplayOptions => ({
      replayer: join(folder ?? "", "replay.py"),
      transcripts: transcripts.filter(matches).map(withStretchedDeadlines),
      ctl: residents?.litectl.command ?? program,
      server: serverCommand(serverKind, matches),
      referenceCtl: join(realEtcdDirectory, "etcdctl"),
      jobs,
      slow,
      portBase: portBases[serverKind] + portOffset,
    }),
  );
  const verdicts = await Promise.all(replays.filter((each) => each.transcripts.length > 0).map(replay));
  return new Map(verdicts.flatMap((each) => [...each]));
}

const replays = new Map<ServerKind, Promise<ReadonlyMap<string, Verdict>>>();

/** Returns the verdicts for one server. The first call starts the replays against both servers. */
function getVerdicts(serverKind: ServerKind): Promise<ReadonlyMap<string, Verdict>> {
  if (replays.size === 0) {
    for (const each of serverKinds) {
      const started = replayAll(
        each,
        chosen(mustPass(each)).map((name) => loadTranscript(each, name)),
      );
      // Avoids an unhandled rejection. The caller that awaits these verdicts still gets the error.
      started.catch(() => undefined);
      replays.set(each, started);
    }
  }
  return replays.get(serverKind) ?? Promise.reject(new Error(`no replay was started against ${serverKind}`));
}

describe.each(serverKinds)("litectl against %s", (serverKind) => {
  if (folder === undefined) {
    it.skip("prints what etcdctl prints (LITECD_GOLDEN is not set)", () => undefined);
    return;
  }
  let verdicts: ReadonlyMap<string, Verdict> = new Map();

  beforeAll(async () => {
    verdicts = await getVerdicts(serverKind);
    if (isAddingScenarios) await addNewlyPassing(serverKind);
  }, replayMsMax);

  it("lists every recorded scenario either as passing or as a known difference", () => {
    const reasons = Object.keys(differences[serverKind]);
    expect(findListErrors(recordedNames(folder ?? ""), passAsRecorded(serverKind), reasons)).toEqual([]);
  });

  const passes = (name: string): void => {
    const { outcome, detail } = verdicts.get(name) ?? { outcome: "never replayed", detail: "" };
    expect(outcome, detail).toBe("passed");
  };
  it.each(chosen(passAsRecorded(serverKind)))("%s", passes);
  it.each(chosen(passAmended(serverKind)))("%s, with known differences applied", passes);
});

/** Replays the scenarios that are not in scenarios.json as recorded, and adds those that pass to that file. */
async function addNewlyPassing(serverKind: ServerKind): Promise<void> {
  const candidates = chosen(recordedNames(folder ?? "")).filter((name) => !passAsRecorded(serverKind).includes(name));
  const verdicts = await replayAll(
    serverKind,
    candidates.map((name) => readTranscript(folder ?? "", name)),
  );
  for (const [name, { outcome, detail }] of verdicts)
    console.log(`${serverKind}: ${name} as recorded: ${outcome}\n${detail}`);
  addPassing(
    serverKind,
    candidates.filter((name) => verdicts.get(name)?.outcome === "passed"),
  );
}

describe("scenario list validation", () => {
  it("reports a scenario that is in neither list, in both, listed twice or never recorded", () => {
    expect(findListErrors(["a", "b"], ["a"], ["b"])).toEqual([]);
    expect(findListErrors(["a", "b", "new"], ["a"], ["b"])).toEqual(["new: not listed"]);
    expect(findListErrors(["a", "b"], ["a", "b"], ["b"])).toEqual(["b: listed both as passing and as a difference"]);
    expect(findListErrors(["a"], ["a", "gone"], ["lost"])).toEqual(["gone: never recorded", "lost: never recorded"]);
    expect(findListErrors(["a"], ["a", "a"], [])).toEqual(["a: listed twice"]);
  });
});

describe("a transcript with known differences", () => {
  const transcript: Transcript = {
    name: "status",
    cluster: { members: 1 },
    steps: [{ argv: ["etcdctl", "put"], exit: 0 }, { stdout: "3.8 and 3.7\n" }, { stdout: "3.7", note: null }],
  };

  it("has its replacements applied in order and its skipped steps removed", () => {
    const replacements = [
      ["3.7", "3.6"],
      ["3.8", "3.7"],
    ] as const;
    expect(applyDifference(transcript, { reason: "", replacements, skippedSteps: [1] })).toEqual({
      ...transcript,
      steps: [{ stdout: "3.7 and 3.6\n" }, { stdout: "3.6", note: null }],
    });
  });

  it("is rejected if it does not contain a text to replace", () => {
    expect(() => applyDifference(transcript, { reason: "", replacements: [["3.9", "3.8"]] })).toThrow(
      'status does not contain "3.9"',
    );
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

it("stretches the dial timeout of a login, unless the step sets it or must time out", () => {
  const login = ["etcdctl", "--user", "ada:pw", "get", "k"];
  const unchanged = [
    { argv: login, stderr: "Error: context deadline exceeded" },
    { argv: [...login, "--dial-timeout=1s"] },
    { argv: ["etcdctl", "get", "k"] },
  ];
  expect(withStretchedDeadlines({ name: "logins", steps: [{ argv: login }, ...unchanged] }).steps).toEqual([
    { argv: ["etcdctl", "--dial-timeout=20s", "--user", "ada:pw", "get", "k"] },
    ...unchanged,
  ]);
});

describe("parsing the replayer's output", () => {
  it("recognizes passed and skipped scenarios, and failed ones with their diff", () => {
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
