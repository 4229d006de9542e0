/** The parts of the state that continuous backup reads. */

/** The state as of a SQLite commit. */
export interface CommittedState {
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  /** The rolling state hash. */
  readonly hash: number;
  /** The latest reliable timestamp, in Unix ms; 0 if there is none. */
  readonly timeMs: number;
}

/** The timeline to which continuous backup writes. */
export interface BackupTimeline {
  readonly id: string;
  /** The origin of the member that started the timeline (peer/origin.ts), or the empty string if that was unknown. */
  readonly origin: string;
  /** The store in which a leader last encrypted. It is set before the first upload, so every later leader knows of uploads in flight. */
  readonly encryptedUrl?: string | undefined;
  /** Identifies that leader's recipients, and the term since which all leaders have used them. */
  readonly recipients?: { readonly digest: string; readonly sinceTerm: number } | undefined;
}
