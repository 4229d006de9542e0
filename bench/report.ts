/** Formats measurements as the Markdown tables of docs/performance.md. */

type Unit =
  | "%"
  | "calls/s"
  | "changes/s"
  | "events/s"
  | "objects/s"
  | "jobs/s"
  | "MB/s"
  | "µs"
  | "ms"
  | "s"
  | "B"
  | "MB"
  | "MiB"
  | "GB"
  | "writes"
  | "watches"
  | "elections";

/** A table row: its label and the samples of each column. A column that cannot be measured has no samples. */
export interface Row {
  readonly name: string;
  readonly unit: Unit;
  /** The text of a column without samples. Empty by default. */
  readonly missing?: string;
  readonly samples: readonly (readonly number[])[];
}

/** Date, machine and versions, for the line above the table. */
export interface RunInfo {
  readonly date: Date;
  readonly machine: string;
  readonly versions: string;
}

/** Formats a table with the median of each column and its ratio to the last column. */
export function table(columns: readonly string[], rows: readonly Row[]): string {
  const base = columns.at(-1);
  const ratios = columns.slice(0, -1).map((column) => `${column} / ${base}`);
  const lines = rows.map(({ name, unit, samples, missing = "" }) => {
    const medians = samples.map((column) => (column.length === 0 ? undefined : median(column)));
    const last = medians.at(-1);
    const values = medians.map((value) => (value === undefined ? missing : `${figure(value)} ${unit}`));
    const parts = medians.slice(0, -1).map((value) => {
      return value === undefined || last === undefined || last === 0 ? "" : (value / last).toFixed(2);
    });
    return line([name, ...values, ...parts]);
  });
  const rule = `|---|${"---:|".repeat(columns.length + ratios.length)}`;
  return [line(["", ...columns, ...ratios]), rule, ...lines].join("\n");
}

function line(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |`;
}

/** Formats the line above a table. */
export function formatRunInfo({ date, machine, versions }: RunInfo): string {
  return `Measured on ${date.toISOString().slice(0, 10)}: ${machine}; ${versions}.`;
}

/** Returns the nearest-rank percentile, or NaN if there are no samples. */
export function percentile(samples: readonly number[], percent: number): number {
  const sorted = samples.toSorted((a, b) => a - b);
  return sorted[Math.max(0, Math.ceil((sorted.length * percent) / 100) - 1)] ?? Number.NaN;
}

export function median(samples: readonly number[]): number {
  const sorted = samples.toSorted((a, b) => a - b);
  const middle = sorted.length / 2;
  const [low, high] = [sorted[Math.ceil(middle) - 1], sorted[Math.floor(middle)]];
  if (low === undefined || high === undefined) throw new Error("no samples");
  return (low + high) / 2;
}

/** Formats a number with spaces between thousands: as an integer if it is 0 or at least 100, otherwise with one decimal. */
export function figure(value: number): string {
  const text = value >= 100 || value === 0 ? String(Math.round(value)) : value.toFixed(1);
  return text.replace(/\B(?=(\d{3})+(?!\d))/g, " ");
}
