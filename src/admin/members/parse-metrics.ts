/** Parses a member's metrics from the Prometheus text format, and queries sums and histograms. */

/** A sample's labels, as they are written between the braces. */
type Labels = string;

export class Metrics {
  private readonly samples = new Map<string, Map<Labels, number>>();

  /** Malformed lines are skipped. */
  constructor(page: string) {
    for (const line of page.split("\n")) {
      const [, name, labels = "", value] = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? +(\S+)/.exec(line) ?? [];
      if (name === undefined) continue;
      const number = value === "+Inf" ? Infinity : Number(value);
      if (Number.isNaN(number)) continue;
      const samples = this.samples.get(name) ?? new Map<Labels, number>();
      this.samples.set(name, samples.set(labels, number));
    }
  }

  /** Sums a metric over all label sets that match `matching`. Returns undefined if no label set matches. */
  sum(name: string, matching: RegExp = /^/): number | undefined {
    const chosen = [...(this.samples.get(name) ?? [])].filter(([labels]) => matching.test(labels));
    return chosen.length === 0 ? undefined : chosen.reduce((sum, [, value]) => sum + value, 0);
  }

  /** Returns the samples of a metric whose labels match `matching`, keyed by the value of one label. */
  byLabel(name: string, label: string, matching: RegExp = /^/): ReadonlyMap<string, number> {
    const pattern = new RegExp(String.raw`(?:^|,)${label}="((?:[^"\\]|\\.)*)"`);
    const values = new Map<string, number>();
    for (const [labels, value] of this.samples.get(name) ?? []) {
      const text = pattern.exec(labels)?.[1]?.replace(/\\(.)/g, (_, next: string) => (next === "n" ? "\n" : next));
      if (text !== undefined && matching.test(labels)) values.set(text, value);
    }
    return values;
  }

  /**
   * Returns the number of histogram observations since an earlier scrape, and how many of those observations exceeded `limit`. `limit` is
   * rounded up to the next bucket bound.
   */
  since(earlier: Metrics, histogram: string, limit: number): Observations {
    const [before, now] = [earlier.bucketCounts(histogram), this.bucketCounts(histogram)];
    const newObservations = (bound: number): number => Math.max(0, (now.get(bound) ?? 0) - (before.get(bound) ?? 0));
    const bound = Math.min(...[...now.keys()].filter((one) => one >= limit));
    const count = newObservations(Infinity);
    return { count, above: count - newObservations(bound), bound };
  }

  /** Returns the cumulative count of each histogram bucket, keyed by its upper bound. */
  private bucketCounts(histogram: string): ReadonlyMap<number, number> {
    const counts = new Map<number, number>();
    for (const [labels, count] of this.samples.get(`${histogram}_bucket`) ?? []) {
      const [, bound = ""] = /\ble="([^"]*)"/.exec(labels) ?? [];
      const limit = bound === "+Inf" ? Infinity : Number(bound);
      counts.set(limit, (counts.get(limit) ?? 0) + count);
    }
    return counts;
  }
}

export interface Observations {
  readonly count: number;
  readonly above: number;
  /** The threshold used for `above`: the upper bound of a bucket, in the histogram's unit. */
  readonly bound: number;
}
