/** Reads the trust document from the replicated state, and changes it through the Raft log. */
import { Code, status, WireError } from "../../../proto/status.js";
import { errorIfAborted } from "../../base/async/cancellation.js";
import { Mutex } from "../../base/async/mutex.js";
import { invariant } from "../../base/invariant.js";
import type { Replica, WaitOptions } from "../replica/types.js";
import type { TrustDocument } from "./trust-document.js";

/** Limits on the retries of one call, which may have no deadline. */
const conflictsMax = 10_000;
const leaderChangesMax = 10;

export class TrustStore {
  readonly #replica: Replica;
  readonly #changing = new Mutex();
  #version = 0;
  #document: TrustDocument | undefined;

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  /** Returns this member's copy, which is the same object until it changes. Undefined until a joining member has its first snapshot. */
  local(): TrustDocument | undefined {
    const { state } = this.#replica;
    // Read the version first. If the document is newer, the next call reads it again.
    const version = state.trustVersion();
    if (version !== this.#version) {
      const text = state.trustDocument();
      this.#document = text === undefined ? undefined : (JSON.parse(text) as TrustDocument);
      this.#version = version;
    }
    return this.#document;
  }

  /** Returns the document with every change that was acknowledged before the call. Rejects with a WireError. */
  async latest(options: WaitOptions): Promise<TrustDocument> {
    await this.#catchUp(options);
    const document = this.local();
    invariant(document !== undefined, "a managed cluster must have a trust document");
    return document;
  }

  /**
   * Replaces the document with the result of `edit`. After a conflict, which means that a change through another member succeeded, `edit`
   * runs again. Nothing is written if `edit` returns its argument. Rejects with a WireError, or with `edit`'s error.
   */
  change(
    edit: (document: TrustDocument) => TrustDocument | Promise<TrustDocument>,
    options: WaitOptions,
  ): Promise<TrustDocument> {
    return this.#changing.run(async () => {
      for (let conflicts = 0; ; conflicts++) {
        await this.latest(options);
        const [before, expectedVersion] = [this.local() as TrustDocument, BigInt(this.#version)];
        const document = await edit(before);
        if (document === before) return document;
        const value = { expectedVersion, document: JSON.stringify(document) };
        try {
          await this.#replica.propose({ $case: "trustSet", value }, { signal: options.signal });
          return document;
        } catch (error) {
          if (!(error instanceof WireError) || error.code !== Code.ABORTED || conflicts === conflictsMax) throw error;
        }
      }
    });
  }

  /** Repeats a read that a leader change has interrupted. Clients cannot do that, because they must not repeat a call that writes. */
  async #catchUp(options: WaitOptions): Promise<void> {
    for (let changes = 0; ; changes++) {
      const aborted = errorIfAborted(options);
      if (aborted !== undefined) throw aborted;
      try {
        return await this.#replica.linearizableRead(options);
      } catch (error) {
        const isLeaderChange = error instanceof WireError && error.message === status.LeaderChanged.message;
        if (!isLeaderChange || changes === leaderChangesMax) throw error;
      }
    }
  }
}
