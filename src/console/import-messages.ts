/** The messages of the console's import. See messages.ts for how keys are encoded. */

/** Maximum size of the files that fit in one API request. */
export const fileBytesMax = 12_000_000;

export interface ImportFile {
  /** With the format "dir", the path within the folder. */
  readonly name: string;
  /** The content, in base64. */
  readonly content: string;
}

/** The options of `litectl apply` with the same names, as typed. An empty text is the default. */
export interface ImportOptions {
  readonly format?: string;
  readonly layout?: string;
  readonly depth?: string;
  readonly document?: string;
  readonly expand?: boolean;
}

export interface ImportRequest extends ImportOptions {
  readonly prefix: string;
  /** The files to merge in order, or the files of one folder. */
  readonly files: readonly ImportFile[];
  /**
   * How to handle keys that already exist and differ from the file. "look" is a dry run: it writes nothing and counts those keys as
   * conflicts.
   */
  readonly existing: "look" | "skip" | "overwrite";
  readonly withLeases: boolean;
  /** For a write, the digest of the confirmed dry run. */
  readonly digest?: string;
}

/** A key that is new or differs. */
export interface PlannedChange {
  readonly key: string;
  readonly isNew: boolean;
  /** The changed lines, each after its diff marker. Long lines are shortened around the difference. */
  readonly lines: readonly string[];
  readonly isSecret: boolean | undefined;
}

export interface ImportReport {
  /** Whether the import stopped because a key differs from the plan. */
  readonly isOutdated: boolean;
  /** The number of keys that are outside the prefix or whose lease has expired. */
  readonly leftOut: number;
  /** Warnings and notes, one per line. */
  readonly remark: string;
  /** In a dry run, the first changes of the plan. */
  readonly changes: readonly PlannedChange[];
}
