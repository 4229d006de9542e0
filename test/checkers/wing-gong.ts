/**
 * A linearizability checker: searches for an order of the operations that respects real time and matches the model. It uses Wing and Gong's
 * algorithm with Lowe's memoization: linearize any operation called before the first pending return, backtrack at dead ends, and never
 * revisit the same set of linearized operations in the same state. Linearizability is a local property, so keys that share no operation are
 * searched separately. The store-wide revision is not local and has its own check.
 */
import { describeOperation, emptyState, hashText, type Operation, type State, step } from "./wing-gong-model.js";

export type Verdict =
  | { readonly kind: "linearizable" }
  /** `report` shows the longest partial linearization and the operations that could not follow it. */
  | { readonly kind: "violation"; readonly report: string }
  /** The search was abandoned after {@link Limits.stepsMax} steps, because of too many unknown outcomes. */
  | { readonly kind: "undecided"; readonly report: string };

export interface Limits {
  /** Maximum model steps, summed over all partitions. */
  readonly stepsMax: number;
}

const defaultLimits: Limits = { stepsMax: 20_000_000 };

/** Checks a whole history: first the revisions, which is cheap, and then each partition. */
export function checkLinearizable(operations: readonly Operation[], limits: Limits = defaultLimits): Verdict {
  const [wrong] = checkRevisions(operations);
  if (wrong !== undefined) return { kind: "violation", report: wrong };
  let stepsLeft = limits.stepsMax;
  for (const partition of partitions(operations)) {
    const search = new Search(partition, stepsLeft);
    const verdict = search.run();
    if (verdict.kind !== "linearizable") return verdict;
    stepsLeft -= search.steps;
  }
  return { kind: "linearizable" };
}

/**
 * Checks the store-wide revision. An operation that starts after another has returned must not have an older revision, and must have a
 * newer one if it writes. Two writes never share a revision.
 */
export function checkRevisions(operations: readonly Operation[]): string[] {
  const known = operations.filter((operation) => operation.response !== undefined);
  const byReturn = known.toSorted((a, b) => a.returnedAt - b.returnedAt);
  const wrong: string[] = [];
  let returned = 0;
  let newest: Operation | undefined;
  for (const operation of known.toSorted((a, b) => a.calledAt - b.calledAt)) {
    for (; (byReturn[returned]?.returnedAt ?? Infinity) < operation.calledAt; returned++) {
      const candidate = byReturn[returned];
      if (candidate !== undefined && responseRevision(candidate) > responseRevision(newest)) newest = candidate;
    }
    const floor = responseRevision(newest) + (changes(operation) ? 1 : 0);
    if (newest !== undefined && responseRevision(operation) < floor) {
      wrong.push(`went back: ${describeOperation(operation)}\n  after this had returned: ${describeOperation(newest)}`);
    }
  }
  return [...wrong, ...sharedRevisions(known)];
}

function sharedRevisions(known: readonly Operation[]): string[] {
  const owners = new Map<number, Operation>();
  return known.filter(changes).flatMap((operation) => {
    const owner = owners.get(responseRevision(operation));
    owners.set(responseRevision(operation), operation);
    if (owner === undefined) return [];
    return [`two changes share a revision: ${describeOperation(owner)}\n  and: ${describeOperation(operation)}`];
  });
}

function responseRevision(operation: Operation | undefined): number {
  return operation?.response?.revision ?? 0;
}

/** Whether the response shows that the operation changed the store. */
function changes({ request, response }: Operation): boolean {
  if (response === undefined || !response.succeeded) return false;
  return request.steps.some((one, position) => {
    const result = response.results[position];
    return one.kind === "put" || (result?.kind === "delete" && result.deleted > 0);
  });
}

/** Groups operations that share keys, directly or transitively. */
function partitions(operations: readonly Operation[]): Operation[][] {
  const keys = new Set(operations.flatMap((operation) => namedKeys(operation)));
  const groups = new UnionFind();
  for (const operation of operations) {
    const [first, ...others] = [...namedKeys(operation), ...listedKeys(operation, keys)];
    if (first !== undefined) for (const other of others) groups.join(first, other);
  }
  const found = new Map<string, Operation[]>();
  for (const operation of operations) {
    const [first] = [...namedKeys(operation), ...listedKeys(operation, keys)];
    // Reads of keys that were never written form one partition of their own.
    const root = first === undefined ? "" : groups.findRoot(first);
    const partition = found.get(root);
    if (partition === undefined) found.set(root, [operation]);
    else partition.push(operation);
  }
  return [...found.values()];
}

function namedKeys({ request }: Operation): string[] {
  const steps = [...request.steps, ...(request.otherwise ?? [])];
  const named = steps.flatMap((one) => (one.kind === "list" ? [] : [one.key]));
  return [...(request.guards ?? []).map(({ key }) => key), ...named];
}

function listedKeys({ request, response }: Operation, all: ReadonlySet<string>): string[] {
  const prefixes = [...request.steps, ...(request.otherwise ?? [])].flatMap((one) =>
    one.kind === "list" ? [one.prefix] : [],
  );
  if (prefixes.length === 0) return [];
  const responseKeys = (response?.results ?? []).flatMap((result) =>
    result.kind === "list" ? result.found.map(([key]) => key) : [],
  );
  return [...[...all].filter((key) => prefixes.some((prefix) => key.startsWith(prefix))), ...responseKeys];
}

/** Disjoint sets (union-find). */
class UnionFind {
  readonly #parents = new Map<string, string>();

  findRoot(member: string): string {
    let root = member;
    for (let parent = this.#parents.get(root); parent !== undefined; parent = this.#parents.get(root)) root = parent;
    if (root !== member) this.#parents.set(member, root);
    return root;
  }

  join(one: string, other: string): void {
    const [a, b] = [this.findRoot(one), this.findRoot(other)];
    if (a !== b) this.#parents.set(a, b);
  }
}

/** The call or return of an operation, in a time-ordered linked list from which linearized operations are removed. */
interface Entry {
  readonly operation: Operation;
  /** For a call, its return entry. Undefined for a return, or if the outcome is unknown. */
  readonly returnEntry: Entry | undefined;
  readonly isCall: boolean;
  /** Pseudorandom numbers that are XORed into the memo key while this operation is linearized. */
  readonly mark: readonly [number, number];
  before: Entry | undefined;
  after: Entry | undefined;
}

interface Done {
  readonly entry: Entry;
  readonly stateBefore: State;
}

class Search {
  readonly #head: Entry;
  readonly #total: number;
  readonly #stepsMax: number;
  readonly #seen = new Set<string>();
  readonly #done: Done[] = [];
  readonly #revisionOrder: RevisionOrder;
  #state = emptyState;
  #marks: [number, number] = [0, 0];
  /** Number of required operations that are not linearized yet. */
  #missing: number;
  #deepest: { readonly done: number; readonly report: string } = { done: -1, report: "" };
  steps = 0;

  constructor(operations: readonly Operation[], stepsMax: number) {
    this.#head = linked(operations);
    this.#total = operations.length;
    this.#stepsMax = stepsMax;
    this.#missing = operations.filter(isRequired).length;
    this.#revisionOrder = new RevisionOrder(operations);
  }

  run(): Verdict {
    let entry = this.#head.after;
    while (this.#missing > 0) {
      if (entry?.isCall === true) {
        if (++this.steps > this.#stepsMax) return { kind: "undecided", report: this.#furthest() };
        entry = this.#linearize(entry) ? this.#head.after : entry.after;
        continue;
      }
      // Reached the return of an operation that is not linearized, or the end of the list: backtrack.
      this.#remember();
      const last = this.#done.pop();
      if (last === undefined) return { kind: "violation", report: this.#furthest() };
      this.#undo(last);
      entry = last.entry.after;
    }
    return { kind: "linearizable" };
  }

  /** Appends the operation to the linearization if the model allows it and the result was not visited before. */
  #linearize(entry: Entry): boolean {
    if (!this.#revisionOrder.mayBeNext(entry.operation)) return false;
    const next = step(this.#state, entry.operation);
    if (next === undefined) return false;
    const marks = this.#toggled(entry);
    const memo = `${marks[0]},${marks[1]},${next.revision},${next.hash}`;
    if (this.#seen.has(memo)) return false;
    this.#seen.add(memo);
    this.#done.push({ entry, stateBefore: this.#state });
    this.#state = next;
    this.#marks = marks;
    if (isRequired(entry.operation)) this.#missing--;
    this.#revisionOrder.take(entry.operation);
    lift(entry);
    return true;
  }

  #undo({ entry, stateBefore }: Done): void {
    this.#state = stateBefore;
    this.#marks = this.#toggled(entry);
    if (isRequired(entry.operation)) this.#missing++;
    this.#revisionOrder.releaseDescriptors(entry.operation);
    putBack(entry);
  }

  #toggled({ mark }: Entry): [number, number] {
    return [this.#marks[0] ^ mark[0], this.#marks[1] ^ mark[1]];
  }

  /** Records a report of the current dead end if it is the deepest so far. */
  #remember(): void {
    if (this.#done.length <= this.#deepest.done) return;
    const candidates: string[] = [];
    for (let entry = this.#head.after; entry?.isCall === true && candidates.length < 20; entry = entry.after) {
      candidates.push(`  ${describeOperation(entry.operation)}`);
    }
    const cells = [...this.#state.cells].map(([key, { value, mod, version }]) => `${key}=${value}@${mod}v${version}`);
    const report = [
      `after ${this.#done.length} of ${this.#total} operations at revision ${this.#state.revision}`,
      `  keys: ${cells.join(" ")}`,
      ...this.#done.slice(-3).map(({ entry }) => `  last linearized: ${describeOperation(entry.operation)}`),
      "none of these can come next:",
      ...candidates,
    ].join("\n");
    this.#deepest = { done: this.#done.length, report };
  }

  #furthest(): string {
    if (this.#deepest.done < 0) this.#remember();
    return this.#deepest.report;
  }
}

/**
 * Prunes the search by revision. Known revisions never decrease along a linearization, and a write precedes the reads at its revision, so
 * the next required operation must have the lowest rank. Without this rule the search would skip a write that never returned and detect the
 * mistake only at the very end.
 */
class RevisionOrder {
  readonly #sorted: readonly Operation[];
  readonly #taken = new Set<Operation>();
  /** Index of the first operation that is not linearized. */
  #lowest = 0;

  constructor(operations: readonly Operation[]) {
    this.#sorted = operations.filter(isRequired).toSorted((a, b) => revisionRank(a) - revisionRank(b));
  }

  mayBeNext(operation: Operation): boolean {
    const lowest = this.#sorted[this.#lowest];
    return lowest === undefined || !isRequired(operation) || revisionRank(operation) === revisionRank(lowest);
  }

  take(operation: Operation): void {
    if (!isRequired(operation)) return;
    this.#taken.add(operation);
    for (;;) {
      const lowest = this.#sorted[this.#lowest];
      if (lowest === undefined || !this.#taken.has(lowest)) return;
      this.#lowest++;
    }
  }

  releaseDescriptors(operation: Operation): void {
    if (!this.#taken.delete(operation)) return;
    while (this.#lowest > 0 && !this.#taken.has(this.#sorted[this.#lowest - 1] ?? operation)) this.#lowest--;
  }
}

/** Returns the sort rank of an operation with a known revision: even for a write, and the next odd number for a read. */
function revisionRank(operation: Operation): number {
  const { response, settledRevision = 0 } = operation;
  return 2 * (response?.revision ?? settledRevision) + (response === undefined || changes(operation) ? 0 : 1);
}

/** Whether every linearization must include the operation, because it got a response or was found in the store. */
function isRequired({ response, settledRevision }: Operation): boolean {
  return response !== undefined || settledRevision !== undefined;
}

/** Builds a doubly linked list of all calls and returns, and returns its dummy head. */
function linked(operations: readonly Operation[]): Entry {
  const entries: { at: number; entry: Entry }[] = [];
  for (const [position, operation] of operations.entries()) {
    const mark: [number, number] = [hashText(`${position}`) | 0, hashText(`mark ${position} mark`) | 0];
    const hasResponse = Number.isFinite(operation.returnedAt);
    const returnEntry = hasResponse ? newEntry({ operation, mark, isCall: false, returnEntry: undefined }) : undefined;
    if (returnEntry !== undefined) entries.push({ at: operation.returnedAt, entry: returnEntry });
    entries.push({ at: operation.calledAt, entry: newEntry({ operation, mark, isCall: true, returnEntry }) });
  }
  // At equal times, calls sort first. The operations then count as concurrent, and both orders are allowed.
  entries.sort((a, b) => a.at - b.at || Number(b.entry.isCall) - Number(a.entry.isCall));
  const dummy: Operation = { client: "", calledAt: 0, returnedAt: 0, request: { steps: [] } };
  const head = newEntry({ operation: dummy, mark: [0, 0], isCall: false, returnEntry: undefined });
  let last = head;
  for (const { entry } of entries) {
    last.after = entry;
    entry.before = last;
    last = entry;
  }
  return head;
}

function newEntry(content: Pick<Entry, "operation" | "mark" | "isCall" | "returnEntry">): Entry {
  return { ...content, before: undefined, after: undefined };
}

function lift(entry: Entry): void {
  for (const one of [entry, entry.returnEntry]) {
    if (one?.before !== undefined) one.before.after = one.after;
    if (one?.after !== undefined) one.after.before = one.before;
  }
}

/** Undoes {@link lift}, using the links that the removed entries still hold. */
function putBack(entry: Entry): void {
  for (const one of [entry.returnEntry, entry]) {
    if (one?.before !== undefined) one.before.after = one;
    if (one?.after !== undefined) one.after.before = one;
  }
}
