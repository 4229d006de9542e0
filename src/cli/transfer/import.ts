/**
 * `import`, from the file or stdin to the summary. A file is read twice: first to see that it is whole and that nothing stands against
 * it, then to write its records.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { fileName } from "../../base/file-names.js";
import { byteText, goQuote } from "../../base/go.js";
import { counted } from "../../base/shown-numbers.js";
import { openFailure } from "../../base/system-errors.js";
import { ExitCode, Failure } from "../../explore/failure.js";
import { contentOf, type Findings, notAnExport, type ReadOptions } from "../../explore/transfer/export-file.js";
import { conflictFailure, Import, type ImportCounts, type ImportPlan } from "../../explore/transfer/import.js";
import { movedKey } from "../../explore/transfer/moved-keys.js";
import { keyRange } from "../command-line/argument-checks.js";
import type { Session } from "../session/session.js";
import { Meter, ProgressLine } from "../terminal/progress-line.js";
import { standardInput, writeError } from "../terminal/streams.js";

/** Where an export is read from, and what was found in it. */
interface Input {
  readonly name: string;
  readonly chunks: () => AsyncIterable<Uint8Array>;
  readonly hash: ReadOptions["hash"];
  /** Whether it can be read a second time. */
  readonly isFile: boolean;
  /** Set when it was read to its end. */
  findings?: Findings;
}

/**
 * Imports a file, or stdin if there is no path or it is `-`. Throws Failure, and what calls throw, after it has said on stderr how many
 * keys had been written.
 */
export async function importFrom(
  session: Session,
  path: string | undefined,
  { plan, hash }: { readonly plan: ImportPlan; readonly hash: ReadOptions["hash"] },
): Promise<void> {
  const input: Input = { ...(await inputAt(path)), hash };
  const isRehearsed = plan.mode === "write" && input.isFile;
  const total = isRehearsed ? await rehearse(session, plan, input) : undefined;
  if (isRehearsed) await review(plan, input);
  using work = new Import(session, plan);
  try {
    await run(work, input, { doing: plan.mode === "write" ? "importing" : "comparing", total });
  } catch (error) {
    await work.drained().catch(() => {}); // what is under way still counts, and the first failure is thrown below
    const { written, replaced } = work.counts;
    if (plan.mode === "write") {
      await writeError(
        `The import is not complete: ${counted(written + replaced, "key")} had been written when it failed.`,
      );
    }
    throw error;
  }
  if (!isRehearsed) await review(plan, input);
  if (work.counts.conflict > 0) throw conflictFailure(work);
  const { conflict: _, ...counts } = { ...work.counts, leases: work.leaseCount };
  const message = `${plan.mode === "write" ? "Imported" : "Would import"} ${sentence(counts)}`;
  await session.print({ kind: "summary", message, counts });
}

const chunkBytes = 256 * 1024;

/** Throws Failure (1) if there is no such file. */
async function inputAt(path: string | undefined): Promise<Omit<Input, "hash">> {
  if (path === undefined || path === "-")
    return { name: "what came on stdin", chunks: () => standardInput.chunks(), isFile: false };
  try {
    const name = fileName(path);
    const stats = await stat(name);
    if (stats.isDirectory()) throw Object.assign(new Error("is a directory"), { code: "EISDIR" });
    const chunks = (): AsyncIterable<Uint8Array> => createReadStream(name, { highWaterMark: chunkBytes });
    return { name: path, chunks, isFile: stats.isFile() };
  } catch (error) {
    throw new Failure(ExitCode.Error, openFailure(path, error), { cause: error });
  }
}

function recordsOf(input: Input): ReturnType<typeof contentOf> {
  const onEnd = (findings: Findings): void => {
    input.findings = findings;
  };
  return contentOf(input.chunks(), { hash: input.hash, onEnd });
}

/** Warns of an export that was edited. Throws Failure if a file gives a key two values and `--existing` does not say which to take. */
async function review(plan: ImportPlan, input: Input): Promise<void> {
  const { findings } = input;
  if (findings?.edit !== undefined) {
    await writeError(`Warning: ${input.name} was edited after it was exported: ${findings.edit}`);
  }
  if (findings?.isInOrder === false && input.isFile && plan.existing === "refuse")
    await refuseSecondValues(plan, input);
}

/**
 * Throws Failure for a key with two values. Only a file whose keys are out of order can have one. Takes memory for each key, which
 * exports are spared, as their keys are in order.
 */
async function refuseSecondValues({ move }: ImportPlan, input: Input): Promise<void> {
  const seen = new Map<string, { readonly line: number; readonly content: string }>();
  for await (const records of recordsOf(input)) {
    for (const { record, line } of records) {
      if (record.kind !== "key" || movedKey(move, record.key) === undefined) continue;
      const content = createHash("sha256").update(`${record.lease} `).update(record.value).digest("base64");
      const name = Buffer.from(record.key).toString("latin1");
      const first = seen.get(name);
      if (first === undefined) seen.set(name, { line, content });
      else if (first.content !== content) {
        const key = goQuote(record.key);
        throw notAnExport(
          `line ${line} gives ${key} another value than line ${first.line} (--existing=overwrite takes the last)`,
        );
      }
    }
  }
}

/**
 * Reads all of a file before anything is written. Throws Failure if the file is not whole, or if a key would be refused. Returns how
 * many keys there are to write.
 */
async function rehearse(session: Session, plan: ImportPlan, input: Input): Promise<number> {
  if (plan.existing === "refuse" && (plan.withAuth || !(await isEmpty(session, plan)))) {
    using trial = new Import(session, { ...plan, mode: "look" });
    await run(trial, input, { doing: "comparing", total: undefined });
    if (trial.counts.conflict > 0) throw conflictFailure(trial);
    return trial.done;
  }
  let keys = 0;
  for await (const records of recordsOf(input)) {
    for (const { record } of records) if (record.kind === "key" && movedKey(plan.move, record.key)) keys++;
  }
  return keys;
}

/** Whether the destination has no key under the prefix. */
async function isEmpty(session: Session, { move: { destPrefix } }: ImportPlan): Promise<boolean> {
  const range = { ...keyRange({ key: byteText(destPrefix), prefix: true }), limit: 1n, keysOnly: true };
  return (await session.raw.kv.range(range, session.longDeadline())).kvs.length === 0;
}

async function run(
  work: Import,
  input: Input,
  { doing, total }: { readonly doing: string; readonly total: number | undefined },
): Promise<void> {
  const meter = new Meter(String);
  await ProgressLine.during(
    () => `${doing} keys: ${meter.text({ done: work.done, total })}`,
    async () => {
      for await (const records of recordsOf(input)) await work.take(records);
      await work.finish();
    },
  );
}

function sentence(counts: Omit<ImportCounts, "conflict"> & { readonly leases: number }): string {
  const { written, replaced, unchanged, kept, expired, auth, leases } = counts;
  const things = [
    counted(written + replaced + unchanged, "key"),
    ...(leases === 0 ? [] : [counted(leases, "lease")]),
    ...(auth === 0 ? [] : [`${auth} users and roles`]),
  ];
  const remarks = [
    replaced === 0 ? "" : `replaced: ${replaced}`,
    unchanged === 0 ? "" : `there already: ${unchanged}`,
    kept === 0 ? "" : `different and kept: ${kept}`,
    expired === 0 ? "" : `left out, as their leases had ended: ${expired}`,
  ].filter((remark) => remark !== "");
  return `${things.join(", ")}${remarks.length === 0 ? "" : ` (${remarks.join("; ")})`}`;
}
