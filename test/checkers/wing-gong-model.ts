/**
 * The sequential model that a linearizable key-value store must match: how each request changes the keys and which responses are valid.
 * Responses include the header revision, which prunes the search for a linearization.
 */
import type { KeyState } from "../crash/history.js";

/** One part of a request. */
export type Step =
  | { readonly kind: "get"; readonly key: string }
  | { readonly kind: "list"; readonly prefix: string }
  | { readonly kind: "put"; readonly key: string; readonly value: string }
  | { readonly kind: "delete"; readonly key: string };

/** A transaction compare: the key's mod revision must equal `modRevision`, where 0 means that the key does not exist. */
export interface Guard {
  readonly key: string;
  readonly modRevision: number;
}

/** Every request is modeled as a transaction: a plain put is one step with no compares. */
export interface Request {
  readonly guards?: readonly Guard[];
  readonly steps: readonly Step[];
  /** Steps to run if a compare fails. They must be read-only: see {@link step}. */
  readonly otherwise?: readonly Step[];
}

/** The result of one step. */
export type Result =
  | { readonly kind: "get"; readonly found: KeyState | undefined }
  | { readonly kind: "list"; readonly found: readonly (readonly [key: string, state: KeyState])[] }
  | { readonly kind: "put" }
  | { readonly kind: "delete"; readonly deleted: number };

export interface Response {
  /** The header revision: the store's revision when the request was executed. */
  readonly revision: number;
  readonly succeeded: boolean;
  readonly results: readonly Result[];
}

/** One call of one client. */
export interface Operation {
  readonly client: string;
  /** Call and return times, on a clock shared by all operations. `returnedAt` is Infinity if the outcome is unknown. */
  readonly calledAt: number;
  readonly returnedAt: number;
  readonly request: Request;
  /** Absent if the outcome is unknown: the request may have taken effect at any time after the call, or never. */
  readonly response?: Response;
  /** For a write with an unknown outcome, the revision at which it was found in the final history. */
  readonly settledRevision?: number;
}

/**
 * An exact revision if positive, or a lower bound if negative ("greater than the absolute value"). Only a lower bound is known for a write
 * whose outcome no client saw.
 */
type Bound = number;

interface Cell {
  readonly value: string;
  readonly version: number;
  readonly create: Bound;
  readonly mod: Bound;
  readonly hash: number;
}

/** The store at one point in a linearization. Immutable: each step creates a new state. */
export interface State {
  /** Lower bound of the store's revision. */
  readonly revision: number;
  readonly cells: ReadonlyMap<string, Cell>;
  /** Hash of all cells, independent of the order of the writes. */
  readonly hash: number;
}

/** An empty store. */
export const emptyState: State = { revision: 1, cells: new Map(), hash: 0 };

/** The effect of a request on the keys. */
interface Outcome {
  readonly cells: ReadonlyMap<string, Cell>;
  readonly hash: number;
  readonly changed: boolean;
}

/**
 * Returns the state after `operation`, or undefined if the operation cannot come next because its response differs from the model's. An
 * unknown outcome is treated as success. Failed compares are equivalent to a request that never ran, which is why `otherwise` must not
 * write.
 */
export function step(state: State, operation: Operation): State | undefined {
  const { request, response, settledRevision } = operation;
  const revision = response?.revision ?? settledRevision;
  if (revision !== undefined && revision < state.revision) return undefined;
  const succeeded = response?.succeeded ?? true;
  if (!comparesAllow(state, request.guards ?? [], succeeded)) return undefined;
  const bound = revision ?? -state.revision;
  const outcome = run(state, succeeded ? request.steps : (request.otherwise ?? []), { bound, response });
  if (outcome === undefined) return undefined;
  if (!outcome.changed) return { ...state, revision: revision ?? state.revision };
  // A write increments the revision, so a known revision must exceed all earlier ones.
  if (revision !== undefined && revision === state.revision) return undefined;
  return { revision: revision ?? state.revision + 1, cells: outcome.cells, hash: outcome.hash };
}

/** Whether the compares can have had this result. Both results are possible for a key whose revision is only a lower bound. */
function comparesAllow({ cells }: State, guards: readonly Guard[], succeeded: boolean): boolean {
  if (guards.length === 0) return succeeded;
  if (succeeded) return guards.every(({ key, modRevision }) => mayBe(cells.get(key)?.mod, modRevision));
  return guards.some(({ key, modRevision }) => !surelyIs(cells.get(key)?.mod, modRevision));
}

function mayBe(bound: Bound | undefined, revision: number): boolean {
  if (bound === undefined) return revision === 0;
  return bound > 0 ? bound === revision : revision > -bound;
}

function surelyIs(bound: Bound | undefined, revision: number): boolean {
  return bound === undefined ? revision === 0 : bound === revision;
}

interface Running {
  readonly bound: Bound;
  readonly response: Response | undefined;
}

/** Runs the steps in order and compares each with its result in the response, if there is a response. */
function run(state: State, steps: readonly Step[], { bound, response }: Running): Outcome | undefined {
  let cells = state.cells;
  let { hash } = state;
  let changed = false;
  for (const [position, one] of steps.entries()) {
    const result = response?.results[position];
    switch (one.kind) {
      case "get": {
        if (result !== undefined && !(result.kind === "get" && agrees(cells.get(one.key), result.found)))
          return undefined;
        break;
      }
      case "list": {
        if (result !== undefined && !(result.kind === "list" && agreesAll(cells, one.prefix, result.found))) {
          return undefined;
        }
        break;
      }
      case "put": {
        const before = cells.get(one.key);
        const after = written(one.key, one.value, { before, bound });
        cells = new Map(cells).set(one.key, after);
        hash = wrapped(hash - (before?.hash ?? 0) + after.hash);
        changed = true;
        break;
      }
      case "delete": {
        const before = cells.get(one.key);
        const deleted = before === undefined ? 0 : 1;
        if (result !== undefined && !(result.kind === "delete" && result.deleted === deleted)) return undefined;
        if (before === undefined) break;
        const rest = new Map(cells);
        rest.delete(one.key);
        cells = rest;
        hash = wrapped(hash - before.hash);
        changed = true;
        break;
      }
    }
  }
  return { cells, hash, changed };
}

function written(key: string, value: string, { before, bound }: { before: Cell | undefined; bound: Bound }): Cell {
  const version = (before?.version ?? 0) + 1;
  const create = before?.create ?? bound;
  return { value, version, create, mod: bound, hash: hashText(`${key}\0${value}\0${version}\0${create}\0${bound}`) };
}

function agrees(cell: Cell | undefined, found: KeyState | undefined): boolean {
  if (cell === undefined || found === undefined) return cell === undefined && found === undefined;
  return (
    cell.value === found.value &&
    cell.version === found.version &&
    mayBe(cell.mod, found.modRevision) &&
    mayBe(cell.create, found.createRevision)
  );
}

function agreesAll(
  cells: ReadonlyMap<string, Cell>,
  prefix: string,
  found: readonly (readonly [string, KeyState])[],
): boolean {
  let present = 0;
  for (const key of cells.keys()) if (key.startsWith(prefix)) present++;
  return present === found.length && found.every(([key, state]) => agrees(cells.get(key), state));
}

/** Hashes are summed and must remain exact integers. 2^50 leaves headroom for the sums. */
const hashModulus = 2 ** 50;

function wrapped(sum: number): number {
  return ((sum % hashModulus) + hashModulus) % hashModulus;
}

/** Returns a 50-bit hash, combined from two 32-bit hashes of the text. */
export function hashText(text: string): number {
  let one = 0x811c9dc5;
  let other = 0x9e3779b9;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    one = Math.imul(one ^ code, 0x01000193);
    other = Math.imul(other ^ code, 0x85ebca6b);
    other ^= other >>> 13;
  }
  one ^= one >>> 15;
  return (one >>> 0) * 2 ** 18 + ((Math.imul(other, 0xc2b2ae35) >>> 14) & 0x3ffff);
}

/** Whether the request may change keys. */
export function writes({ steps }: Request): boolean {
  return steps.some(({ kind }) => kind === "put" || kind === "delete");
}

/** Formats an operation on one line, for reports. */
export function describeOperation({
  client,
  calledAt,
  returnedAt,
  request,
  response,
  settledRevision,
}: Operation): string {
  const guards = (request.guards ?? []).map(({ key, modRevision }) => `mod(${key})=${modRevision}`).join(" and ");
  const steps = request.steps.map(describeStep).join("; ");
  const time = `${calledAt.toFixed(1)}..${returnedAt.toFixed(1)}`;
  const responseText =
    response === undefined ? `unknown (settled ${settledRevision ?? "nowhere"})` : JSON.stringify(response);
  return `${client} ${time}: ${guards === "" ? "" : `if ${guards} `}${steps} -> ${responseText}`;
}

function describeStep(one: Step): string {
  switch (one.kind) {
    case "get":
    case "delete":
      return `${one.kind} ${one.key}`;
    case "list":
      return `list ${one.prefix}`;
    case "put":
      return `put ${one.key} ${one.value}`;
  }
}
