/** Tests whether this member can read a manifest that the leader has written. Equal URLs can name different disks or servers. */
import { parseManifestName } from "../../backup/format/names.js";
import { readManifest } from "../../backup/format/snapshot.js";
import type { ObjectStore } from "../../backup/store/types.js";
import { errorMessage } from "../../base/error-values.js";
import type { Clock } from "../../runtime/clock.js";

/** `waitMs` is shorter than the timeout of a peer's request. */
const limits = { waitMs: 600, readMs: 10_000 } as const;

export class StoreProbe {
  /** Why the last finished read failed, or "". */
  error = "";
  readonly #store: ObjectStore;
  readonly #clock: Clock;
  #controller: AbortController | undefined;
  #reading: Promise<void> | undefined;

  /** `store` must not retry. */
  constructor(store: ObjectStore, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Starts a read unless one is running, and waits briefly for it. Resolves to whether it succeeded in that time. */
  read(name: string): Promise<boolean> {
    const reading = (this.#reading ??= this.#read(name).finally(() => (this.#reading = undefined)));
    return new Promise((resolve) => {
      const cancel = this.#clock.after(limits.waitMs, () => resolve(false));
      void reading.then(() => resolve(this.error === "")).finally(cancel);
    });
  }

  close(): void {
    this.#controller?.abort();
    this.#store.close();
  }

  async #read(name: string): Promise<void> {
    const { signal } = (this.#controller = new AbortController());
    const cancel = this.#clock.after(limits.readMs, () => this.#controller?.abort());
    try {
      const snapshot = parseManifestName(name, 0);
      if (snapshot !== undefined) await readManifest(snapshot, { store: this.#store, signal });
      this.error = "";
    } catch (error) {
      this.error = signal.aborted ? `no response within ${limits.readMs / 1000} s` : errorMessage(error);
    } finally {
      cancel();
    }
  }
}
