/**
 * What the page asks its host, and what it is told. Both are JSON. Keys are byte text, as in src/base/go.ts: a byte that is no UTF-8 is a
 * lone surrogate. Ids are in hex, as litectl shows them, and revisions are numbers.
 */
import type { Part } from "../base/key-parts.js";

/** A question by its name, with what it takes and the answer. */
export interface Questions {
  /** What the page is about. */
  about: { ask: Nothing; answer: About };
  /** What has changed since the last news, and how the cluster is. Answers at once if there is any, and else within a second. */
  news: { ask: { readonly since: number | undefined; readonly below: string }; answer: News };
  /** The parts of a level, some thousand at a time; fewer and sooner at its beginning, and if somebody waits for them. */
  level: { ask: Span & AsOf & { readonly isAwaited?: boolean }; answer: Level };
  /** How large keys are, and how their values begin. */
  previews: { ask: AsOf & { readonly keys: readonly string[] }; answer: { readonly previews: readonly Preview[] } };
  /** Whether the user may write a key or a prefix, or anything below that. */
  rights: { ask: Part; answer: Rights };
  /** Which revision the store had at a time. */
  at: { ask: { readonly timeMs: number }; answer: Then };
  /** What is another one now than it was at a revision, some at a time. */
  compare: { ask: Span & { readonly revision: number }; answer: Differences };
  /** Bytes of keys and values by the parts of a level. Those of one part may come in several answers, and are to be added. */
  sizes: { ask: Span & AsOf; answer: Sizes };
  /** Keys with a text or a pattern in their names, or with a text in their values. */
  search: { ask: SearchFor; answer: Findings };
  /** Keys with all of some words, in any order and any case. */
  find: { ask: FindWords; answer: Findings };
  /** One key as it is now, or was at a revision. */
  key: { ask: { readonly key: string; readonly revision?: number }; answer: KeyAnswer };
  /** What became of a key, newest first. */
  history: { ask: { readonly key: string }; answer: History };
  /** What a revision made of a key, and of which others. */
  change: { ask: { readonly key: string; readonly revision: number }; answer: Change };
  /** Members, and how the cluster did. */
  cluster: { ask: { readonly since: number }; answer: ClusterAnswer };
  /** Leases with their keys, and who holds and waits for locks and elections. */
  leases: { ask: Nothing; answer: LeasesAnswer };
  /** One lease with all of its keys; undefined if it has ended. */
  lease: { ask: { readonly id: string }; answer: { readonly lease: LeaseView | undefined } };
  /** Users and roles. */
  access: { ask: Nothing; answer: Access };
  /** An address for one download of a snapshot. */
  snapshot: { ask: Nothing; answer: Download };
  /** The same for the bytes of a value. */
  download: { ask: AsOf & { readonly key: string }; answer: Download };
  /** The same for keys as `litectl export` writes them. */
  export: { ask: AsOf & Chosen; answer: Download };
  /** What the user has marked in this cluster, after a change of that. */
  favourites: { ask: { readonly add?: Part; readonly remove?: Part }; answer: Chosen };
  /** Writes a key, unless it has another revision than the page knows. Only with --write, as the others below. */
  put: { ask: Put; answer: PutAnswer };
  /** How many keys a delete would take. */
  count: { ask: { readonly prefix: string } | Chosen; answer: Count };
  /** Deletes a key, all keys below a prefix, or several of both, unless one has changed since a revision or `force` is set. */
  delete: { ask: Delete; answer: DeleteAnswer };
  /** Gives all keys below a prefix the values that they had at a revision. */
  revert: { ask: Revert; answer: RevertAnswer };
  /** Takes back what was written or deleted, but for keys that have changed again. */
  undo: { ask: { readonly steps: readonly Step[] }; answer: RevertAnswer };
  /** Gives a key, or all keys below a prefix, another name or a second one. */
  relocate: { ask: Relocate; answer: Arrivals };
  /** Writes the keys of a file that `litectl import` takes, as far as they begin with a prefix. */
  import: { ask: Import; answer: Arrivals & { readonly leftOut: number; readonly remark: string } };
}
export type Question = keyof Questions;
export type Asked<Q extends Question> = Questions[Q]["ask"];
export type Answer<Q extends Question> = Questions[Q]["answer"] & Staleness;

export interface Staleness {
  /** Set if the response was read from one member without a quorum. */
  readonly isStale?: true;
}

type Nothing = Readonly<Record<string, never>>;

interface AsOf {
  /** The keys as they were then; as they are now if absent. */
  readonly revision?: number | undefined;
}

/** Keys and prefixes, none of which is below another. */
export interface Chosen {
  readonly parts: readonly Part[];
}

interface Download {
  readonly path: string;
}

export interface About {
  /** A context's name, or the first endpoint. */
  readonly place: string;
  /** Empty if nobody had to log in. */
  readonly user: string;
  readonly canWrite: boolean;
  readonly separator: string;
  /** What the user may read, if that is not everything. */
  readonly limits: readonly string[] | undefined;
  /** The context that is looked at; undefined if the cluster was named by its address. */
  readonly context: string | undefined;
  /** Where else one can look. What the console was started for comes first. */
  readonly clusters: readonly { readonly place: string; readonly context: string | undefined }[];
  /** Why nothing can be written; empty if something can. */
  readonly whyReadOnly: string;
  /** What links for other people begin with; undefined for the address of the page. */
  readonly linkBase: string | undefined;
}

export interface Preview {
  readonly key: string;
  /** Of the key and its value. */
  readonly bytes: number;
  readonly value: string;
}

export interface Rights {
  readonly writes: "all" | "some" | "none";
}

/** When a change was made and through whom, as far as the server knows. */
export interface Made {
  /** Milliseconds since 1970. */
  readonly timeMs?: number | undefined;
  /** What is to be known of the time, in words: that a clock was wrong, or that it is when the console saw the change. */
  readonly doubt?: string | undefined;
  /** A user, or a lease that has ended. */
  readonly author?: string | undefined;
}

export interface KeyEvent extends Made {
  /** Grows by one from event to event. */
  readonly number: number;
  readonly kind: "created" | "changed" | "deleted";
  readonly key: string;
  readonly revision: number;
  /** Of the key and its value; 0 once it is deleted. */
  readonly bytes: number;
  /** The beginning of the value, in one line. */
  readonly value: string;
}

export interface News {
  /** What the next question has to say. */
  readonly until: number;
  /** The latest ones, in their order. */
  readonly events: readonly KeyEvent[];
  /** False if there were more: what the page knows of counts is then out of date. */
  readonly isWhole: boolean;
  /** Why nothing is heard of changes; undefined if it is. */
  readonly problem: string | undefined;
  /** undefined until the cluster has been measured. */
  readonly health: Health | undefined;
  /** False while the console's endpoints cannot serve linearizable reads. */
  readonly hasQuorum: boolean;
}

export interface Health {
  /** What is wrong, in words; none if all is well. */
  readonly problems: readonly string[];
  /** The same with consequence and remedy, the worst first. */
  readonly troubles: readonly Trouble[];
  readonly members: number;
  /** Empty if nobody leads. */
  readonly leader: string;
  readonly revision: number | undefined;
  /** Of the largest member. */
  readonly sizeBytes: number | undefined;
  readonly quotaBytes: number | undefined;
}

export interface Trouble {
  /** "critical" if clients fail now. */
  readonly level: "critical" | "warning";
  /** What is wrong, and what follows from it. */
  readonly what: string;
  readonly remedy: string;
  /** For a shell, in their order. */
  readonly commands: readonly string[];
}

/** A part of a level, from a place on. */
export interface Span {
  readonly prefix: string;
  /** Where to go on, as the last answer said; from the beginning if absent. */
  readonly from?: string | undefined;
}

export interface Branch extends Part {
  readonly keys: number;
}
export interface Level {
  readonly branches: readonly Branch[];
  /** At which they are so. */
  readonly revision: number;
  /** Where the next question has to go on; undefined at the end. */
  readonly next: string | undefined;
}

export interface Sizes {
  readonly parts: readonly (Part & { readonly bytes: number })[];
  readonly next: string | undefined;
}

interface SearchFor extends AsOf {
  /** With * or ? a pattern for the whole name, as `litectl find` takes it. */
  readonly text: string;
  readonly isInValues: boolean;
  readonly from?: string | undefined;
}
interface FindWords extends AsOf {
  readonly words: readonly string[];
  /** "names" reads no values. "values" finds the others: those that have at least one of the words in their value alone. */
  readonly among: "names" | "values";
  readonly from?: string | undefined;
}
export interface Findings {
  readonly found: readonly { readonly key: string; readonly value: string }[];
  /** Keys that were looked at. */
  readonly looked: number;
  readonly next: string | undefined;
}

/** A value as people read it. */
export interface ShownValue {
  readonly syntax: "JSON" | "YAML" | "text" | "hex";
  /** What it is, in words: its kind and size. */
  readonly about: string;
  /** JSON is indented; of bytes that are no text, the first ones in hex. */
  readonly text: string;
  /** As it is stored; undefined for what is no text, and cannot be edited here. */
  readonly raw: string | undefined;
}

export interface KeyView {
  readonly key: string;
  readonly value: ShownValue;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** undefined without one. `ttl` is the remaining time in seconds, which is unknown without a quorum. */
  readonly lease: { readonly id: string; readonly ttl: number | undefined } | undefined;
}
export interface KeyAnswer {
  /** undefined if it is not there. */
  readonly kv: KeyView | undefined;
  readonly revision: number;
  /** Whether the user may write it. */
  readonly canWrite: boolean;
}

export interface History {
  readonly changes: readonly (Made & {
    readonly kind: KeyEvent["kind"];
    readonly revision: number;
    readonly bytes: number;
    /** What was changed, if a few words tell it. */
    readonly summary: string | undefined;
  })[];
  /** Older ones that are not told. */
  readonly older: number;
  /** Where compaction has cut; undefined if the history is whole. */
  readonly compacted: number | undefined;
}

export interface Change {
  /** Lines of a difference to what the key was before, each with its mark; undefined if that is not known any more. */
  readonly difference: readonly string[] | undefined;
  /** undefined if the key was not there, or if that is not known any more. */
  readonly before: ShownValue | undefined;
  /** The value after the change; undefined if it was deleted. */
  readonly value: ShownValue | undefined;
  /** What else the revision changed. */
  readonly others: readonly Pick<KeyEvent, "kind" | "key">[];
}

/** What a member has to do, and how long it takes. What is undefined is not known. */
export interface Load {
  readonly callsPerSecond: number | undefined;
  /** What a read takes that needs a quorum. */
  readonly readMs: number | undefined;
  /** What the disk takes for a write. */
  readonly fsyncMs: number | undefined;
}

export interface MemberView extends Load {
  readonly id: string;
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  readonly role: string;
  /** Why it does not answer. */
  readonly problem: string | undefined;
  readonly version: string | undefined;
  /** Entries of the log that it has still to apply to be where the first one is. */
  readonly lag: number | undefined;
  readonly sizeBytes: number | undefined;
  readonly inUseBytes: number | undefined;
  readonly quotaBytes: number | undefined;
}

/** A moment of the charts. What is undefined was not known. */
export interface Moment {
  readonly timeMs: number;
  readonly callsPerSecond: number | undefined;
  readonly writesPerSecond: number | undefined;
  /** What a read took that needs a quorum, at the slowest member. */
  readonly readMs: number | undefined;
  readonly sizeBytes: number | undefined;
  /** By their ids. */
  readonly members: Readonly<Record<string, Load>>;
}
export interface ClusterAnswer {
  readonly members: readonly MemberView[];
  readonly moments: readonly Moment[];
  readonly alarms: readonly string[];
}

export interface LeaseView {
  readonly id: string;
  readonly ttl: number;
  readonly grantedTtl: number;
  /** In a list of leases, the first ones. */
  readonly keys: readonly string[];
  readonly keyCount: number;
}
/** Those who stand in line for a lock or an election: the first one has it. */
export interface Line {
  readonly name: string;
  readonly claims: readonly { readonly key: string; readonly lease: string; readonly value: string }[];
}
export interface LeasesAnswer {
  readonly leases: readonly LeaseView[];
  /** More than are told. */
  readonly count: number;
  readonly lines: readonly Line[];
}

export interface Grant {
  readonly name: string;
  readonly roles: readonly string[];
  /** What it may do, in words. */
  readonly rights: readonly string[];
}
export interface Access {
  /** undefined if the server does not say. */
  readonly isEnabled: boolean | undefined;
  readonly users: readonly Grant[];
  readonly roles: readonly Grant[];
  /** Why not all are told. */
  readonly problem: string | undefined;
}

export interface Put {
  readonly key: string;
  readonly value: string;
  /** The revision that the page knows; 0 for a key that must not be there. */
  readonly ifRevision: number;
  /** Seconds until the key goes; it keeps its lease if absent. */
  readonly ttl?: number | undefined;
  /** What the value has to be; anything if absent. */
  readonly syntax?: "JSON" | "YAML" | undefined;
}
export type PutAnswer =
  | { readonly kind: "done"; readonly revision: number }
  /** Somebody else has changed the key, which is now so. */
  | { readonly kind: "conflict"; readonly theirs: KeyView | undefined }
  /** The value is not what it has to be. */
  | { readonly kind: "malformed"; readonly problem: string };

export interface Count {
  readonly keys: number;
  readonly revision: number;
  /** The first names. */
  readonly first: readonly string[];
}

/** Guarded by the revision that the user has seen. `force` instead deletes whatever is there now. */
export type Delete = ({ readonly revision: number } | { readonly force: true }) &
  ({ readonly key: string } | { readonly prefix: string } | Chosen);
export type DeleteAnswer =
  | { readonly kind: "done"; readonly keys: number; readonly steps: readonly Step[] }
  /** Something was written since that revision. Of more parts than one transaction takes, some may be deleted by then. */
  | { readonly kind: "conflict"; readonly keys: number; readonly steps: readonly Step[] };

/** One transaction, and where it has changed keys. */
export interface Step extends Chosen {
  readonly revision: number;
}

interface Relocate {
  readonly kind: "copy" | "move";
  readonly from: Part;
  readonly to: string;
  /** Without it, nothing is written if a key is at the destination and differs. */
  readonly overwrites: boolean;
}

interface Import {
  readonly prefix: string;
  /** The file, in base64. */
  readonly content: string;
  /** What becomes of keys that are there and differ; "look" writes nothing, and counts them as conflicts. */
  readonly existing: "look" | "skip" | "overwrite";
  readonly withLeases: boolean;
}

/** What has become of keys that travel. */
export interface Arrivals {
  readonly written: number;
  readonly replaced: number;
  readonly unchanged: number;
  /** Keys that are at the destination, differ, and were left as they are. */
  readonly conflicts: number;
  /** The first of these, if it is known. */
  readonly firstConflict: string | undefined;
}

export interface Then {
  /** undefined if it is not known. */
  readonly revision: number | undefined;
  /** Why it is not known, or not for sure; empty if it is. */
  readonly note: string;
}

export interface Differences {
  readonly differences: readonly (Pick<KeyEvent, "kind" | "key"> & { readonly summary: string | undefined })[];
  readonly next: string | undefined;
}

export interface Revert {
  readonly prefix: string;
  readonly revision: number;
  /** Whether keys go that were created since. */
  readonly deletesNew: boolean;
}
export interface RevertAnswer {
  readonly written: number;
  readonly deleted: number;
  /** Keys that somebody else has changed meanwhile, and that were left alone. */
  readonly conflicts: readonly string[];
  /** Keys that were not restored or deleted: their lease has ended or changed, or they are keys of a lock or an election. */
  readonly skipped: readonly string[];
}
