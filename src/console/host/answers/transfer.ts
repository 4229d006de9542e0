/** Keys that travel: to another name, or out of a file. It is loaded for --write alone. */
import { Readable } from "node:stream";
import { bytesOf, byteText } from "../../../base/go.js";
import { checkRecords, Import, type ImportPlan, refuseSecondValues } from "../../../explore/transfer/import.js";
import { contentOf, type Findings } from "../../../explore/transfer/import-reader.js";
import { mayFail, type Relocation, RelocationRun } from "../../../explore/transfer/relocation.js";
import type { Answer, Arrivals, Asked } from "../../messages.js";
import { type Asking, wordsOf } from "../question.js";

/** It goes on to its end also if the page is closed: half of a move is of no use to anybody. */
export async function relocate({ scope }: Asking, asked: Asked<"relocate">): Promise<Arrivals> {
  const plan = relocationOf(asked);
  const ends = { cluster: scope.cluster, destination: scope.cluster };
  const run = async (mode: Relocation["mode"]): Promise<Arrivals> => {
    using work = new RelocationRun(ends, { ...plan, mode });
    await work.finish().catch((error: unknown) => {
      throw unfinished(error, mode === "write" ? work.done : 0);
    });
    const { written, replaced, unchanged, conflict: conflicts } = work.counts;
    return {
      written,
      replaced,
      unchanged,
      conflicts,
      firstConflict: work.firstConflict && byteText(work.firstConflict),
    };
  };
  const seen = (await mayFail(ends, plan)) ? await run("look") : undefined;
  if (seen !== undefined && seen.conflicts > 0) return { ...seen, written: 0, replaced: 0, unchanged: 0 };
  return await run("write");
}

/** Throws RangeError for names that make no sense together. */
function relocationOf({ kind, from, to, overwrites }: Asked<"relocate">): Relocation {
  if (to === from.name) throw new RangeError("That is the name that it has: type another one.");
  if (from.kind === "key" && to === "") throw new RangeError("A key has at least one character.");
  if (from.kind === "prefix" && to.startsWith(from.name)) {
    throw new RangeError("The new prefix is below the old one, so that keys would be taken again: choose another one.");
  }
  return {
    kind,
    range: from.kind,
    move: { prefix: bytesOf(from.name), destPrefix: bytesOf(to) },
    existing: overwrites ? "overwrite" : "refuse",
    leases: "keep",
    mode: "write",
  };
}

function unfinished(error: unknown, arrived: number): unknown {
  if (arrived === 0) return error;
  return new Error(`${wordsOf(error)}. ${arrived} of the keys had arrived by then: repeat it to go on.`, {
    cause: error,
  });
}

/** What servers take in one transaction unless they are told otherwise; of others, less is asked. */
const opsMax = 128;

/** Throws Failure for a file that cannot be imported. Returns the warnings about it. */
async function checkFile(plan: ImportPlan, content: Buffer): Promise<string> {
  let findings: Findings | undefined;
  const onEnd = (found: Findings): void => {
    findings = found;
  };
  const records = (): ReturnType<typeof contentOf> => contentOf(Readable.from([content]), { hash: "check", onEnd });
  await checkRecords(plan, records());
  const { edit, warning, isInOrder }: Partial<Findings> = findings ?? {};
  if (isInOrder === false) await refuseSecondValues(plan, records(), "remove one of them");
  const remarks = [edit && `The file was edited after it was exported: ${edit}`, warning && `Warning: ${warning}`];
  return remarks.filter((remark) => remark !== undefined).join(". ");
}

/** The whole file is checked before anything is written. */
export async function importFile({ scope }: Asking, asked: Asked<"import">): Promise<Answer<"import">> {
  const { existing, withLeases } = asked;
  const prefix = bytesOf(asked.prefix);
  const plan: ImportPlan = {
    move: { prefix, destPrefix: prefix },
    existing: existing === "look" ? "refuse" : existing,
    leaseTime: withLeases ? "granted" : "none",
    withAuth: false,
    opsMax,
    mode: existing === "look" ? "look" : "write",
  };
  const content = Buffer.from(asked.content, "base64");
  const remark = await checkFile(plan, content);
  using work = new Import(scope.cluster, plan);
  let keys = 0;
  const file = contentOf(Readable.from([content]), { hash: "skip" });
  try {
    for await (const records of file) {
      keys += records.filter(({ record }) => record.kind === "key").length;
      await work.take(records);
    }
    await work.finish();
  } catch (error) {
    await work.drained().catch(() => undefined); // what is under way still counts, and the first failure is told
    throw unfinished(error, plan.mode === "write" ? work.counts.written + work.counts.replaced : 0);
  }
  const { written, replaced, unchanged, conflict, kept, expired } = work.counts;
  const firstConflict = work.firstConflict === "" ? undefined : work.firstConflict;
  const leftOut = keys - work.done + expired;
  return { written, replaced, unchanged, conflicts: conflict + kept, firstConflict, leftOut, remark };
}
