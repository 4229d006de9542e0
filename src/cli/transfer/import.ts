/**
 * Runs `import` on a file or stdin and prints the summary. Except in a dry run, the input is read twice. The first pass checks that the
 * input is complete and has no conflicts. The second pass writes the records.
 */
import { randomUUID } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, open, stat, unlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  checkRecords,
  conflictFailure,
  Import,
  type ImportPlan,
  rejectConflictingDuplicates,
} from "../../admin/transfer/import.js";
import { type Findings, type ReadOptions, readExport } from "../../admin/transfer/import-reader.js";
import { fileName } from "../../base/file-names.js";
import { formatCount } from "../../base/format-numbers.js";
import { byteText } from "../../base/go-formats.js";
import { openFailure } from "../../base/system-errors.js";
import { keyRange } from "../command-line/argument-checks.js";
import { asFailure, ExitCode, Failure } from "../failure.js";
import type { Session } from "../session/session.js";
import { ProgressLine, ProgressMeter } from "../terminal/progress-line.js";
import { standardInput, writeError } from "../terminal/streams.js";

/** The input of an import, and what was found while reading it. */
interface Input {
  readonly name: string;
  readonly chunks: () => AsyncIterable<Uint8Array>;
  readonly hash: ReadOptions["hash"];
  /** Set once the input has been read to the end. */
  findings?: Findings;
}

/**
 * Imports a file, or stdin if `path` is absent or `-`. On failure, reports on stderr how many keys were written and rethrows the Failure or
 * RPC error.
 */
export async function importFrom(
  session: Session,
  path: string | undefined,
  { plan, hash }: { readonly plan: ImportPlan; readonly hash: ReadOptions["hash"] },
): Promise<void> {
  await using spool = new Spool();
  const input: Input = { ...(await openInput(path, spool)), hash };
  const isPrechecked = plan.mode === "write";
  const total = isPrechecked ? await precheck(session, plan, input) : undefined;
  if (isPrechecked) await review(plan, input);
  using work = new Import(session, plan);
  try {
    await run(work, input, { doing: plan.mode === "write" ? "importing" : "comparing", total });
  } catch (error) {
    await work.drained().catch(() => {}); // wait for in-flight writes so that they are counted; the original error is rethrown below
    const { written, replaced } = work.counts;
    if (plan.mode === "write") {
      await writeError(
        `The import is incomplete: ${formatCount(written + replaced, "key")} had been written when it failed.`,
      );
    }
    throw error;
  }
  if (!isPrechecked) await review(plan, input);
  if (work.counts.conflict > 0) throw conflictFailure(work);
  const { conflict: _, ...counts } = {
    ...work.counts,
    auth: work.authCounts.user + work.authCounts.role,
    leases: work.leaseCount,
  };
  const message = `${plan.mode === "write" ? "Imported" : "Would import"} ${formatCounts(work)}`;
  await session.print({ kind: "summary", message, counts });
}

const chunkBytes = 256 * 1024;

const spoolMemoryBytes = 32 * 1024 * 1024;

/** Buffers piped input so that it can be read twice. The first `spoolMemoryBytes` stay in memory, and the rest goes to a temporary file. */
class Spool implements AsyncDisposable {
  private readonly start: Uint8Array[] = [];
  private file: FileHandle | undefined;

  async fill(chunks: AsyncIterable<Uint8Array>): Promise<Input["chunks"]> {
    let size = 0;
    for await (const chunk of chunks) {
      size += chunk.length;
      if (size <= spoolMemoryBytes) this.start.push(Uint8Array.from(chunk));
      else await this.spill(chunk);
    }
    return () => this.read();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.file?.close();
  }

  private async spill(chunk: Uint8Array): Promise<void> {
    try {
      if (this.file === undefined) {
        const path = join(tmpdir(), `litectl-import-${randomUUID()}`);
        this.file = await open(path, "wx+", 0o600);
        // Unlink immediately, so that no file is left behind even if the process is killed.
        await unlink(path);
      }
      await this.file.appendFile(chunk);
    } catch (error) {
      const problem =
        `cannot buffer the input in a temporary file (${openFailure(tmpdir(), error)}): ` +
        "import from a regular file, or set TMPDIR";
      throw new Failure(ExitCode.Error, problem, { cause: error });
    }
  }

  private async *read(): AsyncGenerator<Uint8Array> {
    yield* this.start;
    for (let position = 0; this.file !== undefined; ) {
      const { buffer, bytesRead } = await this.file.read(Buffer.alloc(chunkBytes), 0, chunkBytes, position);
      if (bytesRead === 0) return;
      position += bytesRead;
      yield buffer.subarray(0, bytesRead);
    }
  }
}

/** Opens the file or stdin so that it can be read more than once. Throws Failure (exit code 1) if the file cannot be opened. */
async function openInput(path: string | undefined, spool: Spool): Promise<Omit<Input, "hash">> {
  if (path === undefined || path === "-")
    return { name: "the input on stdin", chunks: await spool.fill(standardInput.chunks()) };
  try {
    const name = fileName(path);
    const stats = await stat(name);
    if (stats.isDirectory()) throw Object.assign(new Error("is a directory"), { code: "EISDIR" });
    const chunks = (): AsyncIterable<Uint8Array> => createReadStream(name, { highWaterMark: chunkBytes });
    return { name: path, chunks: stats.isFile() ? chunks : await spool.fill(chunks()) };
  } catch (error) {
    throw asFailure(error) ?? new Failure(ExitCode.Error, openFailure(path, error), { cause: error });
  }
}

function readRecords(input: Input): ReturnType<typeof readExport> {
  const onEnd = (findings: Findings): void => {
    input.findings = findings;
  };
  return readExport(input.chunks(), { hash: input.hash, onEnd });
}

/**
 * Prints warnings about the input, for example that the export was edited. With `--existing=refuse`, throws Failure if the input has two
 * different values for a key.
 */
async function review(plan: ImportPlan, input: Input): Promise<void> {
  const { findings } = input;
  if (findings?.edit !== undefined) {
    await writeError(`Warning: ${input.name} was edited after it was exported: ${findings.edit}`);
  }
  if (findings?.warning !== undefined) await writeError(`Warning: ${findings.warning}`);
  if (findings?.isInOrder === false && plan.existing === "refuse") {
    await rejectConflictingDuplicates(plan, readRecords(input), "use --existing=overwrite to take the last value");
  }
}

/**
 * Validates the whole input before anything is written. Throws Failure if the input is incomplete or a key conflicts. Returns the number of
 * keys to write.
 */
async function precheck(session: Session, plan: ImportPlan, input: Input): Promise<number> {
  if (plan.existing === "refuse" && (plan.withAuth || !(await isEmpty(session, plan)))) {
    using trial = new Import(session, { ...plan, mode: "dry-run" });
    await run(trial, input, { doing: "comparing", total: undefined });
    if (trial.counts.conflict > 0) throw conflictFailure(trial);
    return trial.done;
  }
  return await checkRecords(plan, readRecords(input));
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
  const meter = new ProgressMeter(String);
  await ProgressLine.during(
    () => `${doing} keys: ${meter.text({ done: work.done, total })}`,
    async () => {
      for await (const records of readRecords(input)) await work.take(records);
      await work.finish();
    },
  );
}

function formatCounts({ counts, authCounts, leaseCount: leases }: Import): string {
  const { written, replaced, unchanged, kept, expired } = counts;
  const { user, role } = authCounts;
  const things = [
    formatCount(written + replaced + unchanged, "key"),
    ...(leases === 0 ? [] : [formatCount(leases, "lease")]),
    ...(user + role === 0 ? [] : [`${formatCount(user, "user")} and ${formatCount(role, "role")}`]),
  ];
  const remarks = [
    replaced === 0 ? "" : `replaced: ${replaced}`,
    unchanged === 0 ? "" : `unchanged: ${unchanged}`,
    kept === 0 ? "" : `skipped because they already exist and differ: ${kept}`,
    expired === 0 ? "" : `skipped because their leases expired: ${expired}`,
  ].filter((remark) => remark !== "");
  return `${things.join(", ")}${remarks.length === 0 ? "" : ` (${remarks.join("; ")})`}`;
}
