/**
 * What can be found out after a command has failed: what its line meant, which endpoints do not answer, and which revisions the
 * cluster has.
 */
import { describeShortage } from "../../base/disk-shortage.js";
import { createClient, type RawClient } from "../../client/index.js";
import { openConnection } from "../../explore/connection/connection.js";
import { addressesOf, needsAnswers } from "../../explore/connection/endpoints.js";
import { isPaused, pauseAt, shortageOf } from "../../explore/members/disk-report.js";
import { troubleAt } from "../../explore/members/endpoint-trouble.js";
import { describeLostQuorum, metricsAt } from "../../explore/members/leader-report.js";
import { memberName } from "../../explore/members/member-name.js";
import { Metrics } from "../../explore/members/metrics.js";
import { answerOf } from "../../explore/members/survey.js";
import { readPage, type Web } from "../../explore/members/web-pages.js";
import { acceptedFlags, type Root, type TreeNode } from "../command-line/command-nodes.js";
import { type Resolved, resolveCommand } from "../command-line/find-command.js";
import { type FlagTable, type FlagValue, type GlobalValues, globalFlags } from "../command-line/flags.js";
import { attempt, type CommandLine, parseCommandLine, valuesOf } from "../command-line/parse.js";
import { settingsOf } from "../session/settings.js";
import type { Circumstances } from "./known-failures.js";

/** A command line that has failed, as far as it makes sense. */
export interface FailedLine {
  readonly circumstances: Circumstances;
  readonly values: GlobalValues;
  /** Flags that the command line or the environment gave. */
  readonly given: ReadonlyMap<string, FlagValue>;
  /** Whether it is known where the command was to go. Otherwise nobody may be asked anything. */
  readonly isAimed: boolean;
}

/** Parses the line again, without its errors. */
export async function failedLine(tree: Root, argv: readonly string[]): Promise<FailedLine> {
  const { node, path, words } = attempt(() => resolveCommand<TreeNode>(tree, argv)) ?? nothingOf(tree);
  const CommandClass = node.kind === "command" ? (await node.load()).default : undefined;
  const table = acceptedFlags(tree, path, CommandClass);
  const { given: onLine, args } = attempt(() => parseCommandLine(words, table)) ?? emptyLine;
  // What is wrong with a context has been said: it was the failure.
  const { given, conflicts } = await settingsOf(onLine, globalFlags).catch(() => ({ given: onLine, conflicts: [""] }));
  const values = valuesOf(globalFlags, given);
  const { user, "write-out": format } = values;
  return {
    circumstances: { path, args, flags: namesOf(table), user, format },
    values,
    given,
    isAimed: conflicts.length === 0,
  };
}

function nothingOf(tree: Root): Resolved<TreeNode> {
  return { node: tree, path: [], words: [] };
}

const emptyLine: CommandLine = { given: new Map(), args: [], argsBeforeDashes: undefined, wantsHelp: false };

function namesOf(table: FlagTable): readonly string[] {
  return [...Object.keys(table), "help"];
}

/** For each attempt to find something out: a person waits for the result. */
const timeoutMs = 1_000;
/** More lines than this would not help. */
const endpointCountMax = 5;

/** A line for each endpoint at which something is wrong. */
export async function troubleWith({ values, isAimed }: FailedLine): Promise<readonly string[]> {
  if (!isAimed) return [];
  const addresses = addressesOf(values).slice(0, endpointCountMax);
  const troubles = await Promise.all(
    addresses.map(async ({ endpoint, url }) => ({ endpoint, what: await troubleAt(url) })),
  );
  return troubles.flatMap(({ endpoint, what }) => (what === undefined ? [] : [`${endpoint}: ${what}`]));
}

/** Where the pages of the line's endpoints are. Does not log in: a paused member refuses that, and it needs a quorum. */
async function websOf({ values, given, isAimed }: FailedLine): Promise<readonly (readonly [string, Web])[]> {
  const anonymous = { ...values, user: "" };
  if (!isAimed || needsAnswers(anonymous)) return [];
  // Flags that allow no connection have been reported: they were the failure.
  const connection = await openConnection(anonymous, given).catch(() => undefined);
  if (connection === undefined) return [];
  const { endpoints, options, address } = connection;
  return endpoints
    .slice(0, endpointCountMax)
    .map((endpoint) => [endpoint, { url: address(endpoint), tls: options.tls ?? {} }]);
}

/** A sentence for each endpoint whose member is paused for lack of disk space. */
export async function pausedEndpoints(line: FailedLine): Promise<readonly string[]> {
  const pauses = await Promise.all((await websOf(line)).map(([, web]) => pauseAt(web)));
  return pauses.flatMap((text) => (text === undefined ? [] : [`${text.charAt(0).toUpperCase()}${text.slice(1)}.`]));
}

/** A sentence about the lost quorum; undefined if an endpoint has a leader, or none responds. */
export async function lostQuorum(line: FailedLine): Promise<string | undefined> {
  const webs = await websOf(line);
  const text = describeLostQuorum(
    await Promise.all(webs.map(([endpoint, web]) => metricsAt(endpoint, web, timeoutMs))),
  );
  return text === undefined ? undefined : `${text}.`;
}

/** Any key will do: the header of the answer tells the revision. */
const anyKey = Uint8Array.of(0);

/** The revision that a compaction left as the first that can be read; undefined if the cluster does not tell. */
export function oldestRevision(line: FailedLine): Promise<bigint | undefined> {
  return ask(line, async (raw) => {
    // Only the refusal of a watch from the first revision on tells this one.
    const limit = { signal: AbortSignal.timeout(timeoutMs) };
    for await (const { compactRevision } of raw.watch({ key: anyKey, startRevision: 1n }, limit)) {
      if (compactRevision !== 0n) return compactRevision;
    }
    return undefined;
  });
}

/** The revision of the store; undefined if the cluster does not tell. */
export function presentRevision(line: FailedLine): Promise<bigint | undefined> {
  return ask(line, async (raw) => {
    const { header } = await raw.kv.range({ key: anyKey, countOnly: true }, { timeoutMs });
    return header?.revision;
  });
}

export interface FullDisks {
  /** A sentence for each member whose disk is nearly full. */
  readonly lines: readonly string[];
  /** Whether one of them is paused, and whether the quota alarm is raised, too. */
  readonly isAnyPaused: boolean;
  readonly hasAlarm: boolean;
}

/** The members whose disks are nearly full; undefined if the cluster does not list its members. */
export function fullDisks(line: FailedLine): Promise<FullDisks | undefined> {
  return ask(line, async (raw, webOf) => {
    const { members } = await raw.cluster.memberList({ linearizable: false }, { timeoutMs });
    const reports = await Promise.all(
      members.flatMap((member) =>
        member.clientURLs.slice(0, 1).map(async (url) => {
          const web = webOf(url);
          const [status, metrics] = await Promise.all([
            answerOf(raw.maintenance.status({}, { timeoutMs, target: { endpoint: web.url } })),
            answerOf(readPage(web, "/metrics", timeoutMs).then(({ text }) => new Metrics(text))),
          ]);
          return { name: memberName({ id: member.ID, name: member.name }), status, metrics };
        }),
      ),
    );
    const errors = reports.flatMap(({ status }) => (status.kind === "known" ? status.value.errors : []));
    return {
      lines: reports.flatMap((report) => {
        const shortage = shortageOf(report);
        return shortage === undefined
          ? []
          : [`The disk of ${report.name} is nearly full: ${describeShortage(shortage)}.`];
      }),
      isAnyPaused: reports.some(isPaused),
      hasAlarm: errors.some((text) => text.includes("alarm:NOSPACE")),
    };
  });
}

/** Asks with the flags of the line. undefined if that would need a password, or if anything goes wrong. */
async function ask<T>(
  line: FailedLine,
  question: (raw: RawClient, webOf: (endpoint: string) => Web) => Promise<T>,
): Promise<T | undefined> {
  if (!line.isAimed || needsAnswers(line.values)) return undefined;
  try {
    const { endpoints, options, address } = await openConnection(line.values, line.given);
    await using client = createClient({ ...options, endpoints: endpoints.map(address) });
    return await question(client.raw, (endpoint) => ({ url: address(endpoint), tls: options.tls ?? {} }));
  } catch {
    return undefined;
  }
}
