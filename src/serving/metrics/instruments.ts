/**
 * Counters, gauges and histograms. They are stored as plain numbers, so an update takes only a few nanoseconds. The Prometheus client
 * library is not loaded until the first scrape.
 */

/** One line of scrape output. `suffix` is appended to the metric name: `_bucket`, `_sum`, `_count` or empty. */
export interface Sample {
  readonly suffix: string;
  readonly labels: Readonly<Record<string, string | number>>;
  readonly value: number;
}

export type Labels = Readonly<Record<string, string | number>>;

/** A source of samples for a scrape. */
export interface Collectable {
  samples(labels: Labels): readonly Sample[];
}

/** A single value, either stored here or read from a callback on each scrape. */
class Scalar implements Collectable {
  value = 0;
  private read: (() => number) | undefined;

  /** Makes scrapes report the result of `read` instead of {@link value}. */
  readFrom(read: () => number): void {
    this.read = read;
  }

  samples(labels: Labels): readonly Sample[] {
    return [{ suffix: "", labels, value: this.read?.() ?? this.value }];
  }
}

/** A value that only increases. */
export class Counter extends Scalar {
  inc(by = 1): void {
    this.value += by;
  }
}

/** A value that can increase and decrease. */
export class Gauge extends Scalar {
  set(value: number): void {
    this.value = value;
  }

  add(by: number): void {
    this.value += by;
  }
}

/** Counts observations in buckets. `bounds` are ascending upper bounds; the +Inf bucket is implicit. */
export class Histogram implements Collectable {
  private readonly bounds: readonly number[];
  private readonly counts: number[];
  private sum = 0;

  constructor(bounds: readonly number[]) {
    this.bounds = bounds;
    this.counts = Array.from({ length: bounds.length + 1 }, () => 0);
  }

  observe(value: number): void {
    let bucket = 0;
    while (bucket < this.bounds.length && value > (this.bounds[bucket] ?? Infinity)) bucket += 1;
    this.counts[bucket] = (this.counts[bucket] ?? 0) + 1;
    this.sum += value;
  }

  samples(labels: Labels): readonly Sample[] {
    let total = 0;
    const buckets = this.counts.map((count, bucket): Sample => {
      total += count;
      return { suffix: "_bucket", labels: { ...labels, le: boundText(this.bounds[bucket]) }, value: total };
    });
    return [...buckets, { suffix: "_sum", labels, value: this.sum }, { suffix: "_count", labels, value: total }];
  }
}

/**
 * Formats a bucket bound as Go does: values of one million or more use exponent notation. The text must match etcd's, because queries
 * select buckets by the exact `le` label.
 */
function boundText(bound = Infinity): string {
  if (bound === Infinity) return "+Inf";
  return bound < 1e6 ? String(bound) : bound.toExponential().replace(/\+(\d)$/, "+0$1");
}

/**
 * A metric with one instrument per combination of label values. The lookup is the only costly step, so call {@link labels} once and cache
 * the result.
 */
export class Family<Name extends string, Instrument extends Collectable> implements Collectable {
  private readonly create: () => Instrument;
  private readonly children = new Map<string, { readonly labels: Labels; readonly instrument: Instrument }>();

  constructor(create: () => Instrument) {
    this.create = create;
  }

  labels(labels: Readonly<Record<Name, string>>): Instrument {
    const key = JSON.stringify(labels);
    const known = this.children.get(key);
    if (known !== undefined) return known.instrument;
    const instrument = this.create();
    this.children.set(key, { labels, instrument });
    return instrument;
  }

  /** Removes all series. */
  clear(): void {
    this.children.clear();
  }

  /** Number of label combinations seen so far. */
  get size(): number {
    return this.children.size;
  }

  samples(labels: Labels): readonly Sample[] {
    return [...this.children.values()].flatMap((child) => child.instrument.samples({ ...labels, ...child.labels }));
  }
}

/** Returns `count` bucket bounds that start at `first` and grow by `factor`. */
export function exponentialBounds(first: number, factor: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, exponent) => Number((first * factor ** exponent).toPrecision(12)));
}
