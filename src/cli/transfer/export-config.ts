/** Runs `export` in a configuration format. */
import type { ExportFormat } from "../../admin/config/detect-format.js";
import { type ConfigEntry, ConfigError } from "../../admin/config/entries.js";
import { ConfigSnapshot, formatConfig } from "../../admin/config/export-config.js";
import type { ExportLayout } from "../../admin/config/export-layout.js";
import { abortOnInterrupt, reraiseSignal } from "../../base/signals.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { ExitCode, Failure } from "../failure.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";
import { writeError, writeOut } from "../terminal/streams.js";
import { toFailure, writeLines } from "./export.js";

interface ConfigExport {
  readonly prefix: Uint8Array;
  /** 0n means the current revision. */
  readonly revision: bigint;
  readonly format: Exclude<ExportFormat, "jsonl">;
  readonly layout: ExportLayout;
  /** The file or folder, or undefined for stdout. */
  readonly path: string | undefined;
}

/** Writes nothing unless the format can hold every key. Throws Failure or an RPC error. */
export async function exportConfig(
  session: Session,
  { prefix, revision, format, layout, path }: ConfigExport,
): Promise<void> {
  const snapshot = new ConfigSnapshot();
  const { entries } = snapshot;
  try {
    await ProgressLine.during(
      keyProgress("exporting", () => ({ done: entries.length + snapshot.leased, total: snapshot.total })),
      () => snapshot.read(session.client, prefix, { ...session.longDeadline(), revision }),
    );
    if (format === "dir") await exportFolder(path ?? "", entries);
    else {
      const text = await formatConfig(format, entries, layout);
      await (path === undefined ? writeOut(text) : writeLines(path, (sink) => sink(text)));
    }
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new Failure(ExitCode.Error, path === undefined ? error.message : `${path}: ${error.message}`);
  }
  if (snapshot.leased > 0)
    await writeError(
      `Warning: left out ${formatCount(snapshot.leased, "key")} with a lease (--format jsonl includes leases)`,
    );
  if (path === undefined) return;
  const message = `Exported ${formatCount(entries.length, "key")} at revision ${snapshot.revision} to ${path}`;
  await session.print({
    kind: "summary",
    message,
    counts: { keys: entries.length, leases: 0, revision: snapshot.revision },
  });
}

async function exportFolder(path: string, entries: readonly ConfigEntry[]): Promise<void> {
  const { writeFolder } = await import("../../admin/config/formats/folder.js");
  const stop = abortOnInterrupt();
  await writeFolder(path, entries, stop).catch((error: unknown) => {
    if (stop.aborted) reraiseSignal(stop);
    throw toFailure(error, path);
  });
}
