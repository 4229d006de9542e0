/** Finds the objects that the given identities cannot decrypt. After a change of keys, a trial restore tests only one of the keys. */
import { canDecrypt } from "../../../backup/encryption.js";
import type { Finding } from "../../../backup/format/chains.js";
import { describeTime } from "../../../backup/format/errors.js";
import type { Segment, Snapshot } from "../../../backup/format/names.js";
import { type Chunks, fromChunks, type ReadOptions, readObject } from "../../../backup/format/payload.js";
import type { Manifest } from "../../../backup/format/snapshot.js";
import { formatCount } from "../../../base/text/format-numbers.js";

/** Check an object only after its checksum has matched, because a damaged header looks like a wrong key. */
export class KeyCheck {
  readonly #options: ReadOptions;
  readonly #recipients = new Set<string>();
  #unreadable = 0;
  #newestMs = 0;

  constructor(options: ReadOptions) {
    this.#options = options;
  }

  async checkSegment({ isEncrypted, toMs }: Segment, stored: Uint8Array): Promise<void> {
    if (isEncrypted) await this.#check(fromChunks([stored]), toMs);
  }

  /** Downloads the header again. */
  async checkSnapshot({ isEncrypted, name, sizeBytes, timeMs }: Snapshot, { recipients }: Manifest): Promise<void> {
    if (!isEncrypted || (await this.#check(readObject(name, sizeBytes, this.#options), timeMs))) return;
    for (const recipient of recipients) this.#recipients.add(recipient);
  }

  findings(): readonly Finding[] {
    if (this.#unreadable === 0) return [];
    const newest = this.#newestMs === 0 ? "" : ` up to ${describeTime(this.#newestMs)}`;
    const keys = this.#recipients.size === 0 ? "" : ` (${[...this.#recipients].toSorted().join(", ")})`;
    const objects = `${formatCount(this.#unreadable, "object")}${newest}`;
    const message = `none of the given identities can decrypt ${objects}; pass the other key${keys} as --identity too`;
    return [{ severity: "error", message }];
  }

  async #check(stored: Chunks, timeMs: number): Promise<boolean> {
    if (await canDecrypt(stored, this.#options.identities)) return true;
    this.#unreadable++;
    this.#newestMs = Math.max(this.#newestMs, timeMs);
    return false;
  }
}
