/** Parses Prometheus text output into the type, labels and values of each metric. */
export interface Scrape {
  /** The type, label names and bucket bounds of each metric, by name. */
  readonly shapes: ReadonlyMap<string, string>;
  /** Returns the value of the sample with exactly these labels, or undefined if there is none. */
  value(sample: string, labels?: Readonly<Record<string, string>>): number | undefined;
  /** Returns the sum of all samples that have these labels. */
  sum(sample: string, labels?: Readonly<Record<string, string>>): number;
}

interface Sample {
  readonly name: string;
  readonly labels: ReadonlyMap<string, string>;
  readonly value: number;
}

export async function scrape(endpoint: string): Promise<Scrape> {
  return parseScrape(await (await fetch(`http://${endpoint}/metrics`)).text());
}

export function parseScrape(text: string): Scrape {
  const types = new Map(Array.from(text.matchAll(/^# TYPE (\S+) (\S+)$/gm), (found) => [found[1] ?? "", found[2]]));
  const samples = Array.from(
    text.matchAll(/^([a-zA-Z_:0-9]+)(?:\{(.*)\})? (\S+)$/gm),
    ([, name = "", labels = "", value]): Sample => ({
      name,
      labels: new Map(Array.from(labels.matchAll(/(\w+)="([^"]*)"/g), ([, key = "", of = ""]) => [key, of])),
      value: Number(value),
    }),
  );
  const having = (sample: string, labels: Readonly<Record<string, string>>): readonly Sample[] =>
    samples.filter(
      ({ name, labels: has }) => name === sample && Object.entries(labels).every(([key, of]) => has.get(key) === of),
    );
  return {
    shapes: describeShapes(types, samples),
    value: (sample, labels = {}) =>
      having(sample, labels).find(({ labels: has }) => has.size === Object.keys(labels).length)?.value,
    sum: (sample, labels = {}) => having(sample, labels).reduce((sum, { value }) => sum + value, 0),
  };
}

function describeShapes(types: ReadonlyMap<string, string | undefined>, samples: readonly Sample[]) {
  const shapes = new Map<string, Set<string>>();
  for (const { name, labels } of samples) {
    const base = types.has(name) ? name : name.replace(/_(bucket|sum|count)$/, "");
    const names = Array.from(labels, ([key, value]) => (key === "le" ? `le=${value}` : key)).toSorted();
    shapes.set(base, (shapes.get(base) ?? new Set()).add(names.join(",")));
  }
  return new Map([...shapes].map(([name, seen]) => [name, `${types.get(name)} ${[...seen].toSorted().join(" ")}`]));
}
