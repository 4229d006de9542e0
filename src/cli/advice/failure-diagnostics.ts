/**
 * Diagnostics for a failed command: parses its command line again, probes its endpoints, and looks up the cluster's revisions and disk
 * usage.
 */

import type { Config } from "@oclif/core/config";
import { type Connection, createClientFor, httpTarget, openConnection } from "../../admin/connection/connection.js";
import { endpointUrls, needsTerminal } from "../../admin/connection/endpoints.js";
import { clusterAt, matchAdvertised } from "../../admin/members/advertised-urls.js";
import { describePause, getDiskShortage, isPaused } from "../../admin/members/disk-shortage.js";
import { diagnoseEndpoint } from "../../admin/members/endpoint-probe.js";
import { lookUpHost, withLookupTime } from "../../admin/members/host-lookup.js";
import type { HttpTarget } from "../../admin/members/http-pages.js";
import { describeLostQuorum, metricsAt } from "../../admin/members/leader-from-metrics.js";
import { memberName } from "../../admin/members/member-name.js";
import { tryFetch } from "../../admin/members/member-reachability.js";
import { describeShortage } from "../../base/files/disk-shortage.js";
import type { EtcdClient } from "../../client/index.js";
import { acceptedFlags, type CommandLine, parseCommandLine, resolveCommand } from "../command-line/etcdctl-grammar.js";
import { type FlagValue, flagValues, type GlobalValues, globalFlags } from "../command-line/flags.js";
import { resolveSettings } from "../session/resolve-settings.js";
import type { FailedCommand } from "./error-hints.js";
import { prefixHint } from "./prefix-hint.js";

/** The parts of a failed command line that could be parsed. */
export interface FailedLine {
  readonly circumstances: FailedCommand;
  /** Returns the corrected command line, if `error` is about a misused `--prefix`. */
  readonly prefixHint: (error: string) => string | undefined;
  readonly values: GlobalValues;
  /** Flags set on the command line or in the environment. */
  readonly given: ReadonlyMap<string, FlagValue>;
  /** Whether the command's target cluster is known. If it is unknown, the diagnostics must not contact any server. */
  readonly hasTarget: boolean;
}

/** Parses the command line again, ignoring errors. */
export async function parseFailedLine(config: Config, argv: readonly string[]): Promise<FailedLine> {
  const { path, words } = resolveCommand(config, argv);
  const table = await acceptedFlags(config, path);
  const { given: onLine, args } = await parseCommandLine(words, table).catch(() => emptyLine);
  // If the context (a saved connection) is invalid, the command has already reported that error. Treat the target cluster as unknown.
  const { given, conflicts } = await resolveSettings(onLine, globalFlags).catch(() => ({
    given: onLine,
    conflicts: [""],
  }));
  const values = flagValues(globalFlags, given);
  const { user, "write-out": format } = values;
  const rangeFlag = (["--prefix", "--from-key"] as const).find((flag) => onLine.get(flag.slice(2)) === true);
  // The arguments of `watch` after `--` are a command to run.
  const commandWords = path[0] === "watch" && words.includes("--") ? words.length - words.indexOf("--") - 1 : 0;
  return {
    circumstances: {
      path,
      args: args.slice(0, args.length - commandWords),
      rangeFlag,
      given: onLine,
      flags: [...Object.keys(table), "help"],
      user,
      format,
    },
    prefixHint: (error) =>
      prefixHint(error, {
        path,
        words,
        table,
        argumentNames: Object.keys(config.findCommand(path.join(":"))?.args ?? {}),
      }),
    values,
    given,
    hasTarget: conflicts.length === 0,
  };
}

const emptyLine: CommandLine = { given: new Map(), args: [], argsBeforeDashes: undefined, wantsHelp: false };

/** Timeout of each probe. It is short because the user is waiting. */
const timeoutMs = 1_000;
/** Maximum endpoints to probe. More lines of output would not help. */
const endpointCountMax = 5;

/** Probes the endpoints and returns one line for each that has a problem. */
export async function probeEndpoints({ values, hasTarget }: FailedLine): Promise<readonly string[]> {
  if (!hasTarget) return [];
  const addresses = endpointUrls(values).slice(0, endpointCountMax);
  const problems = await Promise.all(
    addresses.map(async ({ endpoint, url }) => {
      const [what, { slow }] = await Promise.all([diagnoseEndpoint(url), lookUpHost(url)]);
      return { endpoint, what: what ?? (slow && `the ${slow.text}`) };
    }),
  );
  return problems.flatMap(({ endpoint, what }) => (what === undefined ? [] : [`${endpoint}: ${what}`]));
}

/**
 * Returns the HTTP address of each endpoint. Does not log in, because a login needs a quorum, and a member that is paused for lack of disk
 * space rejects logins.
 */
async function httpTargets({
  values,
  given,
  hasTarget,
}: FailedLine): Promise<readonly (readonly [string, HttpTarget])[]> {
  const anonymous = { ...values, user: "" };
  if (!hasTarget || needsTerminal(anonymous)) return [];
  // If the connection flags are invalid, the command has already reported that error, so ignore it here.
  const connection = await openConnection(anonymous, given).catch(() => undefined);
  if (connection === undefined) return [];
  return connection.endpoints
    .slice(0, endpointCountMax)
    .map((endpoint) => [endpoint, httpTarget(connection, endpoint)]);
}

/** Returns a sentence for each endpoint whose member is paused for lack of disk space. */
export async function diagnosePausedEndpoints(line: FailedLine): Promise<readonly string[]> {
  const pauses = await Promise.all((await httpTargets(line)).map(([, target]) => describePause(target)));
  return pauses.flatMap((text) => (text === undefined ? [] : [`${text.charAt(0).toUpperCase()}${text.slice(1)}.`]));
}

export interface MetricsFindings {
  /** A sentence that reports a lost quorum. Undefined if any endpoint has a leader, or if no endpoint responds. */
  readonly lostQuorum: string | undefined;
  /** Whether a client limit has delayed or refused any call at an endpoint. */
  readonly limitsClients: boolean;
}

export async function diagnoseFromMetrics(line: FailedLine): Promise<MetricsFindings> {
  const targets = await httpTargets(line);
  const reports = await Promise.all(targets.map(([endpoint, target]) => metricsAt(endpoint, target, timeoutMs)));
  const text = describeLostQuorum(reports);
  const limited = reports.map(
    ({ metrics }) =>
      (metrics.kind === "known" && metrics.value.sum("litecd_client_limited_total", /mode="enforce"/)) || 0,
  );
  return { lostQuorum: text === undefined ? undefined : `${text}.`, limitsClients: limited.some((count) => count > 0) };
}

/** The key used in revision lookups. Any key works, because the lookups read only a revision from the response. */
const anyKey = Uint8Array.of(0);

/** Returns the oldest revision that compaction has left readable, or undefined if the lookup fails. */
export function oldestRevision(line: FailedLine): Promise<bigint | undefined> {
  return tryQuery(line, async ({ raw }, firstCallMs) => {
    // A watch at revision 1 is a cheap way to get the compact revision: the server reports it when it cancels the watch.
    const limit = { signal: AbortSignal.timeout(firstCallMs) };
    for await (const { compactRevision } of raw.watch({ key: anyKey, startRevision: 1n }, limit)) {
      if (compactRevision !== 0n) return compactRevision;
    }
    return undefined;
  });
}

/** Returns the current revision, or undefined if the lookup fails. */
export function currentRevision(line: FailedLine): Promise<bigint | undefined> {
  return tryQuery(line, async ({ raw }, firstCallMs) => {
    const { header } = await raw.kv.range({ key: anyKey, countOnly: true }, { timeoutMs: firstCallMs });
    return header?.revision;
  });
}

export interface FullDisks {
  /** A sentence for each member whose disk is nearly full. */
  readonly lines: readonly string[];
  /** True if any member is paused for lack of disk space.  */
  readonly isAnyPaused: boolean;
  /** True if any member reports the NOSPACE alarm. */
  readonly hasAlarm: boolean;
}

/** Finds the members whose disks are nearly full. Returns undefined if the member list is unavailable. */
export function findFullDisks(line: FailedLine): Promise<FullDisks | undefined> {
  return tryQuery(line, async (client, firstCallMs, connection) => {
    const { raw } = client;
    const { members } = await raw.cluster.memberList({ linearizable: false }, { timeoutMs: firstCallMs });
    const responses = await Promise.all(
      members.flatMap((member) =>
        member.clientURLs.slice(0, 1).map(async (url) => {
          const target = httpTarget(connection, url);
          const [status, { metrics }] = await Promise.all([
            tryFetch(
              raw.maintenance.status(
                {},
                { timeoutMs: await withLookupTime(timeoutMs, [target.url]), target: { endpoint: target.url } },
              ),
            ),
            metricsAt(url, target, timeoutMs),
          ]);
          const isOther =
            status.kind === "known" && (await matchAdvertised(clusterAt(connection, client), url)) === "other";
          return isOther ? [] : [{ name: memberName({ id: member.ID, name: member.name }), status, metrics }];
        }),
      ),
    );
    const reports = responses.flat();
    const errors = reports.flatMap(({ status }) => (status.kind === "known" ? status.value.errors : []));
    return {
      lines: reports.flatMap((report) => {
        const shortage = getDiskShortage(report);
        return shortage === undefined
          ? []
          : [`The disk of ${report.name} is nearly full: ${describeShortage(shortage)}.`];
      }),
      isAnyPaused: reports.some(isPaused),
      hasAlarm: errors.some((text) => text.includes("alarm:NOSPACE")),
    };
  });
}

/**
 * Runs a query with the failed command's connection flags. Returns undefined if connecting would prompt for a password, or on any error.
 */
async function tryQuery<T>(
  line: FailedLine,
  query: (client: EtcdClient, firstCallMs: number, connection: Connection) => Promise<T>,
): Promise<T | undefined> {
  if (!line.hasTarget || needsTerminal(line.values)) return undefined;
  try {
    const connection = await openConnection(line.values, line.given);
    await using client = createClientFor(connection);
    const firstCallMs = await withLookupTime(timeoutMs, connection.endpoints.map(connection.address));
    return await query(client, firstCallMs, connection);
  } catch {
    return undefined;
  }
}
