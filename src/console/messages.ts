/**
 * The JSON API between the console's page and its host process (`litectl console`).
 *
 * Keys are sent as "byte text" (see src/base/go/go-formats.ts): a string in which each byte that is not valid UTF-8 is encoded as a lone
 * surrogate. IDs are hex strings, as litectl prints them. Revisions are numbers.
 */

import type { KeyPart } from "../base/keys/key-parts.js";
import type { ClientOrder, ClientsResponse, ClusterResponse, DoctorResponse, Health } from "./cluster-messages.js";
import type { ImportReport, ImportRequest } from "./import-messages.js";

/** The API methods by name, each with its request and response types. */
export interface Api {
  /** Returns information about the cluster, the user and the console. */
  about: { request: EmptyRequest; response: ConsoleInfo };
  /** Long-polls for key events and cluster health. Returns shortly after the first event, or after one second if there are no events. */
  news: { request: { readonly since: number | undefined; readonly below: string }; response: Updates };
  /**
   * Lists the keys and prefixes directly under a prefix (one level of the key tree), in pages of up to a few thousand entries. The first
   * page, and any page requested with `isAwaited`, has a shorter time limit so that it appears sooner.
   */
  level: { request: Span & AtRevision & { readonly isAwaited?: boolean }; response: Level };
  /** Lists the changes under a prefix, newest first, in pages. Omits the changes up to revision `after`, and under the `hidden` prefixes. */
  changes: {
    request: {
      readonly prefix: string;
      readonly hidden?: readonly string[];
      readonly after?: number;
      readonly before?: ChangePosition | undefined;
    };
    response: ChangePage;
  };
  /** Returns the size, last change and lease of each key, and the start of its value. */
  previews: {
    request: AtRevision & { readonly keys: readonly string[] };
    response: { readonly previews: readonly Preview[] };
  };
  /** Returns whether the user may write a key, or all or some of the keys under a prefix. */
  rights: { request: KeyPart; response: WritePermission };
  /** Returns the revision of the store at a given time. Messages use the time zone of the browser. */
  at: { request: { readonly timeMs: number; readonly timeZone?: string }; response: RevisionAtTime };
  /** Lists the differences between a past revision and `until`, by default the current one, in pages. */
  compare: {
    request: Span & { readonly revision: number; readonly until?: number | undefined };
    response: Differences;
  };
  /**
   * Returns the total size of the keys and values under each entry of a level. An entry can appear in several pages, and the caller must
   * add up its sizes.
   */
  sizes: { request: Span & AtRevision; response: Sizes };
  /** Counts the live size, the history and the changes of a level's entries, and returns the first in the given order. */
  usage: {
    request: { readonly prefix: string; readonly order: "history" | "changes" } & AtRevision;
    response: SpaceUsage;
  };
  /** Matches key names against a glob pattern. */
  search: { request: SearchRequest; response: SearchPage };
  /** Finds keys that contain all of the given words, in any order, ignoring case. */
  find: { request: FindRequest; response: SearchPage };
  /** Returns one key, at the current or a past revision. */
  key: { request: { readonly key: string; readonly revision?: number }; response: KeyResponse };
  /** Returns the history of a key, newest first. */
  history: { request: { readonly key: string }; response: History };
  /** Returns the change that a revision made to a key, and the other keys that the same revision changed. */
  change: { request: { readonly key: string; readonly revision: number }; response: Change };
  /** Returns the members and the cluster's load samples. */
  cluster: { request: { readonly since: number }; response: ClusterResponse };
  /** Returns the first clients in an order, the busiest prefixes, and the latest slow or large requests. */
  clients: { request: { readonly order: ClientOrder }; response: ClientsResponse };
  /** Runs all checks of `litectl doctor`, including those that are too expensive to poll. */
  doctor: { request: EmptyRequest; response: DoctorResponse };
  /** Lists leases with their keys, and the holders and waiters of locks and elections. */
  leases: { request: EmptyRequest; response: LeasesResponse };
  /** Returns one lease with all of its keys, or undefined if it no longer exists. Revoking it needs write permission on those keys. */
  lease: {
    request: { readonly id: string };
    response: { readonly lease: LeaseView | undefined; readonly canRevoke: boolean } & Pick<LeasesResponse, "note">;
  };
  /** Returns the remaining TTL of each lease, in seconds. Omits leases that no longer exist. */
  ttls: { request: { readonly ids: readonly string[] }; response: { readonly ttls: Readonly<Record<string, number>> } };
  /** Lists users and roles. */
  access: { request: EmptyRequest; response: Access };
  /** Returns a single-use URL for downloading a snapshot. Unless `allowsStale` is set, returns only the reason if it could be stale. */
  snapshot: { request: { readonly allowsStale?: boolean }; response: Download | { readonly doubt: string } };
  /** Returns a single-use URL for downloading a raw value. */
  download: { request: AtRevision & { readonly key: string }; response: Download };
  /** Returns a single-use URL for downloading keys in the format of `litectl export`. YAML and JSON leave out the `leased` keys. */
  export: {
    request: AtRevision & PartList & { readonly format?: "jsonl" | "yaml" | "json" };
    response: Download & { readonly leased?: number };
  };
  /** Optionally adds or removes a favourite, and returns the user's favourites for this cluster. */
  favourites: { request: { readonly add?: KeyPart; readonly remove?: KeyPart }; response: PartList };
  /** Writes a key if its mod revision equals `ifRevision`. This method and all methods below it require --write. */
  put: { request: Put; response: PutKeyResponse };
  /** Counts the keys that a delete would remove. */
  count: { request: PartList; response: Count };
  /** Deletes keys and prefixes. Fails if any of the keys changed after the given revision, unless `force` is set. */
  delete: { request: Delete; response: DeleteKeysResponse };
  /** Restores all keys under a prefix to their values at a revision. */
  revert: { request: Revert; response: RevertResponse };
  /** Undoes writes or deletes. Skips keys that changed again afterwards. */
  undo: { request: { readonly steps: readonly Step[] }; response: RevertResponse };
  /** Revokes a lease, which deletes its keys. Fails if other keys are attached than those of `keysDigest`, unless `force` is set. */
  revoke: { request: Revoke; response: RevokeResponse };
  /** Copies or renames a key, or all keys under a prefix. */
  relocate: { request: Relocate; response: TransferResult };
  /**
   * Imports an export, or configuration in any format that `litectl apply` accepts. Of an export, only the keys with the given prefix are
   * imported. The keys of a configuration are placed below the prefix.
   */
  import: { request: ImportRequest; response: TransferResult & ImportReport & { readonly steps: readonly Step[] } };
}
export type ApiMethod = keyof Api;
export type ApiRequest<Q extends ApiMethod> = Api[Q]["request"];
export type ApiResponse<Q extends ApiMethod> = Api[Q]["response"] & Staleness;

export interface Staleness {
  /** Set if the response was read from one member without a quorum. */
  readonly isStale?: true;
}

type EmptyRequest = Readonly<Record<string, never>>;

interface AtRevision {
  /** The revision to read at. Defaults to the current revision. */
  readonly revision?: number | undefined;
}

/** A list of keys and prefixes. No two entries overlap. */
export interface PartList {
  readonly parts: readonly KeyPart[];
}

interface Download {
  readonly path: string;
}

export interface ConsoleInfo {
  /** Display name of the cluster: its context name or its first endpoint. */
  readonly place: string;
  /** The user name, or empty if no login was needed. */
  readonly user: string;
  readonly canWrite: boolean;
  /** Whether the console shows a snapshot or a backup instead of a cluster. */
  readonly isCopy: boolean;
  readonly separator: string;
  /** The key ranges that the user may read. Undefined if all keys are readable. */
  readonly limits: readonly string[] | undefined;
  /** See {@link Updates.permissions}. */
  readonly permissions: number;
  /** The current context. Undefined if the cluster was specified by its endpoints. */
  readonly context: string | undefined;
  /** The clusters that the user can switch to. The first is the one that the console was started for. */
  readonly clusters: readonly { readonly place: string; readonly context: string | undefined }[];
  /** The reason why writes are disabled. Empty if they are enabled. */
  readonly whyReadOnly: string;
  /** Base URL of shareable links. If undefined, links use the URL of the page. */
  readonly linkBase: string | undefined;
}

interface Maskable {
  /** Set if the value looks like a secret. The page masks such a value until the user clicks it. */
  readonly isSecret?: true;
}

export interface ValuePreview extends Maskable {
  /** The start of the value, as a single line. */
  readonly value: string;
  /** Set if the text was unpacked from gzip. */
  readonly isGzip?: true;
}

/** A key in a list, with the time and author of its last change. */
export interface Preview extends ValuePreview, ChangeOrigin {
  readonly key: string;
  /** The key's mod revision. */
  readonly revision: number;
  /** Size of the key plus its value. 0 for a deleted key. */
  readonly bytes: number;
  /** The ID of the key's lease. */
  readonly lease?: string | undefined;
}

export interface ChangeSummary extends Maskable {
  /** A short summary of the change, if there is one. */
  readonly summary: string | undefined;
}

export interface WritePermission {
  readonly writes: "all" | "some" | "none";
}

/** The time and author of a change, if known. */
export interface ChangeOrigin {
  /** Unix time in milliseconds. */
  readonly timeMs?: number | undefined;
  /**
   * The reason why the timestamp may be inaccurate. Either a clock was wrong, or the timestamp is only the time at which the console
   * observed the change.
   */
  readonly doubt?: string | undefined;
  /** True if the timestamp is the time at which the console observed the change. */
  readonly isObserved?: boolean;
  /** The user who made the change, or the lease whose expiry caused it. */
  readonly author?: string | undefined;
}

export interface KeyEvent extends Preview {
  /** Sequence number, incremented for each event. */
  readonly number: number;
  readonly kind: "created" | "changed" | "deleted";
  /** The change of `bytes`. */
  readonly growth: number;
}

export type ChangePosition = Pick<KeyEvent, "revision" | "key">;
/** For a delete, `value` is the start of the deleted value. */
export interface PastChange extends ChangePosition, Pick<KeyEvent, "kind">, ChangeOrigin, ValuePreview, ChangeSummary {}
export interface ChangePage {
  /** May be empty even if older changes exist. */
  readonly changes: readonly PastChange[];
  /** The store's revision. Pass it as `after` to get later changes. */
  readonly revision: number;
  /** The value to pass as `before` in the next request. Undefined on the last page. */
  readonly next: ChangePosition | undefined;
  /** The compact revision, if the page reaches into compacted history. */
  readonly compacted: number | undefined;
  /** The key ranges under the prefix that the user may read. Undefined if all of its keys are readable. */
  readonly limits: readonly string[] | undefined;
}

export interface Updates {
  /** The value to pass as `since` in the next request. */
  readonly until: number;
  /** The latest events, oldest first. */
  readonly events: readonly KeyEvent[];
  /** False if events were omitted, in which case the page's key counts are stale. */
  readonly isWhole: boolean;
  /** The error that stopped the watch. Undefined while the watch works. */
  readonly problem: string | undefined;
  /** Undefined until the first sample has been taken. */
  readonly health: Health | undefined;
  /** False while the console's endpoints cannot serve linearizable reads. */
  readonly hasQuorum: boolean;
  /** Increases when the user's permissions change. */
  readonly permissions: number;
}

/** A prefix and the position to read from. */
export interface Span {
  readonly prefix: string;
  /** The `next` value of the previous response. Omit to start at the beginning. */
  readonly from?: string | undefined;
}

export interface Branch extends KeyPart {
  readonly keys: number;
}
export interface Level {
  readonly branches: readonly Branch[];
  /** The revision at which the branches were read. */
  readonly revision: number;
  /** The value to pass as `from` in the next request. Undefined on the last page. */
  readonly next: string | undefined;
}

/** `historyBytes` includes `liveBytes`. */
export type SpaceCounts = Readonly<Record<"keys" | "liveBytes" | "historyBytes" | "changes", number>>;

export interface SpaceUsage {
  readonly measure: "stored" | "read";
  readonly total: SpaceCounts;
  readonly parts: readonly (KeyPart & SpaceCounts & { readonly busiest: string | undefined })[];
}

export interface Sizes {
  readonly parts: readonly (KeyPart & { readonly bytes: number })[];
  readonly revision: number;
  readonly next: string | undefined;
}

interface SearchRequest extends AtRevision {
  /** A pattern for the whole key, as in `litectl find`. If it has no separator, `*` also matches separators. */
  readonly text: string;
  readonly from?: string | undefined;
}
interface FindRequest extends AtRevision {
  readonly words: readonly string[];
  /**
   * "names" finds keys whose name contains all the words. "values" finds the remaining matches: keys where at least one of the words occurs
   * only in the value.
   */
  readonly among: "names" | "values";
  readonly from?: string | undefined;
}
export interface SearchPage {
  readonly found: readonly (Maskable & { readonly key: string; readonly value: string })[];
  /** Number of keys scanned. */
  readonly looked: number;
  readonly next: string | undefined;
}

/** A value formatted for display. */
export interface DisplayValue extends Maskable {
  readonly syntax: "JSON" | "YAML" | "text" | "hex";
  /** Description of the value's type and size. */
  readonly about: string;
  /** The display text. JSON is indented, gzip is unpacked, and a binary value is a hex dump of its first bytes. */
  readonly text: string;
  /** The value as stored. Undefined for a binary value, which the console cannot edit. */
  readonly raw: string | undefined;
}

export interface KeyView {
  readonly key: string;
  readonly value: DisplayValue;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** Undefined if the key has no lease. `ttl` is the remaining time in seconds, which is unknown without a quorum. */
  readonly lease: { readonly id: string; readonly ttl: number | undefined } | undefined;
}
export interface KeyResponse {
  /** Undefined if the key does not exist. */
  readonly kv: KeyView | undefined;
  readonly revision: number;
  /** Whether the user may write the key. */
  readonly canWrite: boolean;
}

export interface History {
  readonly changes: readonly (ChangeOrigin & ChangeSummary & Pick<KeyEvent, "kind" | "revision" | "bytes">)[];
  /** Number of older changes that were omitted. */
  readonly older: number;
  /** The compact revision. Undefined if the history is complete. */
  readonly compacted: number | undefined;
}

export interface Change {
  /** Diff against the previous value, as lines with diff markers. Undefined if the previous value is unavailable. */
  readonly difference: readonly string[] | undefined;
  /** The previous value. Undefined if the key did not exist or the value was compacted. */
  readonly before: DisplayValue | undefined;
  /** The value after the change; undefined if it was deleted. */
  readonly value: DisplayValue | undefined;
  /** The other keys that the revision changed. */
  readonly others: readonly Pick<KeyEvent, "kind" | "key">[];
}

export interface LeaseView {
  readonly id: string;
  readonly ttl: number;
  readonly grantedTtl: number;
  /** The attached keys. In the response to `leases`, only the first few are included. */
  readonly keys: readonly string[];
  readonly keyCount: number;
  /** A hash of the names of all attached keys. */
  readonly keysDigest: string;
  /** Set if the lease also has keys that the user may not read. The other fields then cover only the readable keys that were found. */
  readonly hasHiddenKeys?: true;
}
/** The wait queue of a lock or an election. A key that is "in the way" is no claim on this name, but blocks the later ones. */
export interface WaitQueue {
  readonly name: string;
  readonly claims: readonly (ValuePreview & {
    readonly key: string;
    readonly lease: string;
    readonly state: ClaimState;
  })[];
  /** Number of later keys under the name. */
  readonly more: number;
}
type ClaimState = "holder" | "waiting" | "holder or waiting" | "in the way";
export interface LeasesResponse {
  readonly leases: readonly LeaseView[];
  /** Total number of leases, which can exceed the length of `leases`. */
  readonly count: number;
  readonly lines: readonly WaitQueue[];
  /** Explains what is missing, for example for lack of permission. */
  readonly note?: string | undefined;
}

type Revoke = { readonly id: string } & ({ readonly keysDigest: string } | { readonly force: true });
export type RevokeResponse =
  | { readonly kind: "done"; readonly keys: number }
  /** The lease no longer exists. */
  | { readonly kind: "gone" }
  /** Keys were attached or detached. `lease` is the current state. */
  | { readonly kind: "conflict"; readonly lease: LeaseView };

export interface Grant {
  readonly name: string;
  readonly roles: readonly string[];
  /** Descriptions of the permissions. */
  readonly rights: readonly string[];
}
export interface Access {
  /** Whether authentication is enabled. Undefined if the server does not report it. */
  readonly isEnabled: boolean | undefined;
  readonly users: readonly Grant[];
  readonly roles: readonly Grant[];
  /** The reason why the lists are incomplete. */
  readonly problem: string | undefined;
}

export interface Put {
  readonly key: string;
  readonly value: string;
  /** The expected mod revision. 0 requires that the key does not exist. */
  readonly ifRevision: number;
  /** TTL in seconds of a new lease for the key. If omitted, the key keeps its current lease. */
  readonly ttl?: number | undefined;
  /** The syntax that the value must have. If omitted, the value is not validated. */
  readonly syntax?: "JSON" | "YAML" | "by name" | undefined;
}
export type PutKeyResponse =
  | { readonly kind: "done"; readonly revision: number }
  /** Another client changed the key. `theirs` is its current state. */
  | { readonly kind: "conflict"; readonly theirs: KeyView | undefined }
  /** The value does not have the required syntax. */
  | { readonly kind: "malformed"; readonly problem: string };

export interface Count {
  readonly keys: number;
  readonly revision: number;
  /** The first few key names. */
  readonly first: readonly string[];
}

/**
 * A delete request. With `revision`, it succeeds only if none of the keys changed after that revision. With `force`, it deletes
 * unconditionally.
 */
export type Delete = ({ readonly revision: number } | { readonly force: true }) & PartList;
export type DeleteKeysResponse =
  | { readonly kind: "done"; readonly keys: number; readonly steps: readonly Step[] }
  /**
   * A key was written after the request's `revision`. If the delete needed several transactions, the earlier transactions may have been
   * applied.
   */
  | { readonly kind: "conflict"; readonly keys: number; readonly steps: readonly Step[] };

/** An undoable step: the revision of one transaction, and the keys and prefixes that it changed, or its first and last key. */
export type Step = { readonly revision: number } & (PartList | Readonly<Record<"first" | "last", string>>);

interface Relocate {
  readonly kind: "copy" | "move";
  readonly from: KeyPart;
  readonly to: string;
  /** The `digest` of a refusal whose conflicts the user has confirmed. Any other conflict prevents all writes. */
  readonly overwrites?: string | undefined;
}

/** The result of a copy, rename or import. */
export interface TransferResult {
  readonly written: number;
  readonly replaced: number;
  readonly unchanged: number;
  /** Number of destination keys that differ from their source and were left unchanged. */
  readonly conflicts: number;
  /** The first conflicting key, if known. */
  readonly firstConflict: string | undefined;
  /** Identifies the state of the destination keys. */
  readonly digest: string;
}

export interface RevisionAtTime {
  /** Undefined if no revision was found. */
  readonly revision: number | undefined;
  /** The reason why the revision is unknown or uncertain. Empty otherwise. */
  readonly note: string;
}

export interface Differences {
  readonly differences: readonly (Pick<KeyEvent, "kind" | "key"> & ChangeSummary)[];
  readonly until: number;
  readonly next: string | undefined;
}

export interface Revert {
  readonly prefix: string;
  readonly revision: number;
  /** Whether to delete keys that were created after the revision. */
  readonly deletesNew: boolean;
  /** The revision up to which the user has seen the changes. */
  readonly until: number;
  /** "all" writes nothing if a key under the prefix changed after `until`, and "unchanged" skips such keys. */
  readonly mode: "preview" | "all" | "unchanged";
}
export interface RevertResponse {
  readonly written: number;
  readonly deleted: number;
  /** The first names of each outcome. */
  readonly first: Readonly<Record<"written" | "deleted", readonly string[]>>;
  readonly steps: readonly Step[];
  readonly isOutdated?: true;
  /** Keys that were left unchanged because they were modified later. */
  readonly conflicts: readonly string[];
  /** Keys that were not restored or deleted because they have or had a lease. */
  readonly skipped: readonly string[];
}
