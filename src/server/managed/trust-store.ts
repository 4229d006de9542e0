/** Reads the trust document from the replicated state, and changes it through the Raft log. */
import { Code, WireError } from "../../../proto/status.js";
import { invariant } from "../../base/invariant.js";
import { Mutex } from "../../base/mutex.js";
import type { Replica, WaitOptions } from "../replica/types.js";
import type { TrustDocument } from "./trust-document.js";

/** Each conflict means that a change through another member succeeded. */
const attemptsMax = 100;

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
    await this.#replica.linearizableRead(options);
    const document = this.local();
    invariant(document !== undefined, "a managed cluster must have a trust document");
    return document;
  }

  /** Replaces the document with the result of `edit`, which runs again after a conflict. Rejects with a WireError, or with `edit`'s error. */
  change(
    edit: (document: TrustDocument) => TrustDocument | Promise<TrustDocument>,
    options: WaitOptions,
  ): Promise<TrustDocument> {
    return this.#changing.run(async () => {
      for (let attempt = 1; ; attempt++) {
        await this.latest(options);
        const [before, expectedVersion] = [this.local() as TrustDocument, BigInt(this.#version)];
        const document = await edit(before);
        const value = { expectedVersion, document: JSON.stringify(document) };
        try {
          await this.#replica.propose({ $case: "trustSet", value }, { signal: options.signal });
          return document;
        } catch (error) {
          if (!(error instanceof WireError) || error.code !== Code.ABORTED || attempt === attemptsMax) throw error;
        }
      }
    });
  }
}
