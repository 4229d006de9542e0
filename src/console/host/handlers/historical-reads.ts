/** Handlers for historical reads: finding the revision at a given time, and comparing a past revision with the current one. */

import { Comparison, type Difference } from "../../../admin/keys/compare-keys.js";
import { intervalToKeyRange } from "../../../admin/keys/ranges.js";
import { byteText } from "../../../base/go/go-formats.js";
import { findRevision } from "../../../base/revisions/revision-at.js";
import { leaseId } from "../../../base/text/format-numbers.js";
import { type CallOptions, isEtcdError, type Moment } from "../../../client/index.js";
import type {
  ApiRequest,
  ChangeOrigin,
  ChangePosition,
  Differences,
  KeyEvent,
  RevisionAtTime,
} from "../../messages.js";
import { summarizeChange } from "../format-values.js";
import { asKeyText, type RequestContext, readableBelow, readRevision, type Scope } from "../request-context.js";

export async function getRevisionAt(
  { client, options }: RequestContext,
  { timeMs, timeZone }: ApiRequest<"at">,
): Promise<RevisionAtTime> {
  const format = (time: Date): string =>
    time.toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium", timeZone });
  try {
    // The page's time input has a resolution of one second.
    const past = { time: new Date(timeMs), isWholeSecond: timeMs % 1000 === 0 };
    const found = await findRevision((request) => client.raw.times.revisionAt(request, options), past, format);
    const { revision, earliest, missing, unordered } = found;
    if (revision > 0n) {
      const warnings = [missing, unordered].flatMap((text) => (text === undefined ? [] : [`Warning: ${text}.`]));
      return { revision: Number(revision), note: warnings.join(" ") };
    }
    const known =
      earliest === undefined ? "No revision has a timestamp yet." : `The earliest timestamp is ${format(earliest)}.`;
    return { revision: undefined, note: `No revision found for that time. ${known}` };
  } catch (error) {
    if (!isEtcdError(error, "Unsupported")) throw error;
    return { revision: undefined, note: "This server does not record revision timestamps." };
  }
}

/** Time and size limits of one response. */
const limits = { ms: 250, found: 200 };

export async function compareWithRevision(
  context: RequestContext,
  { prefix, from, revision, until: given }: ApiRequest<"compare">,
): Promise<Differences> {
  const { scope, client, options } = context;
  const until = given ?? (await readRevision(context));
  const endMs = performance.now() + limits.ms;
  const differences: Differences["differences"][number][] = [];
  for (const interval of readableBelow(scope, asKeyText(prefix), from === undefined ? undefined : asKeyText(from))) {
    const range = intervalToKeyRange(interval);
    const then = { client, range, options: { ...options, revision } };
    const comparison = new Comparison(then, { client, range, options: { ...options, revision: until } });
    for await (const found of comparison.run()) {
      for (const { difference, key, here, there } of found) {
        const name = byteText(key);
        differences.push({
          kind: kinds[difference],
          key: name,
          ...summarizeChange(name, { before: here?.value, after: there?.value }),
        });
      }
      if (performance.now() < endMs && differences.length < limits.found) continue;
      return { differences, until, next: byteText(Buffer.concat([comparison.position, Uint8Array.of(0)])) };
    }
  }
  return { differences, until, next: undefined };
}

const kinds: Readonly<Record<Difference, KeyEvent["kind"]>> = {
  missing: "deleted",
  surplus: "created",
  changed: "changed",
};

/** Adds the server's time and author to each change, if they are known. */
export async function withOrigins<T extends ChangePosition>(
  { moments }: Pick<Scope, "moments">,
  changes: readonly T[],
  options: CallOptions,
): Promise<(T & ChangeOrigin)[]> {
  const positions = changes.map(({ revision, key }) => ({ revision: BigInt(revision), key: asKeyText(key) }));
  const known = await moments.read(positions, options);
  return changes.map((change) => ({ ...change, ...toChangeOrigin(known.get(BigInt(change.revision)) ?? {}) }));
}

export function toChangeOrigin({ time, uncertain, user, expired }: Moment): ChangeOrigin {
  return {
    timeMs: time?.getTime(),
    doubt: uncertain === true ? "may be inaccurate because a member's clock was wrong" : undefined,
    author: user ?? (expired === undefined ? undefined : `expiry of lease ${leaseId(expired)}`),
  };
}
