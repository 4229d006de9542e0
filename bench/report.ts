/** Turns measurements into the Markdown tables of docs/performance.md. */

/** One row: what was measured, and the samples of each column; none where it cannot be measured. */
export interface Row {
  readonly name: string;
  readonly unit: "calls/s" | "events/s" | "µs" | "ms" | "MiB" | "GB" | "s" | "writes" | "watches" | "elections";
  readonly samples: readonly (readonly number[])[];
}

/** Where and when, for the line above the table. */
export interface Circumstances {
  readonly date: Date;
  readonly machine: string;
  readonly versions: string;
}

/** All columns, and what each is of the last one. */
export function table(columns: readonly string[], rows: readonly Row[]): string {
  const base = columns.at(-1);
  const ratios = columns.slice(0, -1).map((column) => `${column} / ${base}`);
  const lines = rows.map(({ name, unit, samples }) => {
    const medians = samples.map((column) => (column.length === 0 ? undefined : median(column)));
    const last = medians.at(-1);
    const values = medians.map((value) => (value === undefined ? "" : `${figure(value)} ${unit}`));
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

/** The line above a table. */
export function where({ date, machine, versions }: Circumstances): string {
  return `Measured on ${date.toISOString().slice(0, 10)}: ${machine}; ${versions}.`;
}

/** The smallest sample that at least so many per cent of the samples do not exceed; NaN if there are none. */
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

/** Whole numbers from 100 on, and where nothing is behind the point; one decimal below. Thousands apart. */
export function figure(value: number): string {
  const text = value >= 100 || value === 0 ? String(Math.round(value)) : value.toFixed(1);
  return text.replace(/\B(?=(\d{3})+(?!\d))/g, " ");
}
