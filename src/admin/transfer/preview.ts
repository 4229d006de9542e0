/** Ties a write to its dry run, so that it replaces only the values that the user has seen. */
import { createHash } from "node:crypto";
import { goQuote } from "../../base/go/go-formats.js";
import { type KeyText, keyText } from "../../base/keys/keys.js";
import { OperationError } from "../operation-error.js";

export class OutdatedPreviewError extends OperationError {}

interface Stored {
  readonly value: Uint8Array;
  readonly lease?: bigint | undefined;
  readonly modRevision: bigint;
}

/** The destination keys as a dry run found them. */
export class Preview {
  private readonly revisions = new Map<KeyText, bigint>();
  private sum = 0n;

  /** Equal for two dry runs that found the same keys, values and leases, in any order. */
  get digest(): string {
    return this.sum.toString(16);
  }

  record(key: Uint8Array, { value, lease = 0n, modRevision }: Stored): void {
    if (this.revisions.has(keyText(key))) return;
    this.revisions.set(keyText(key), modRevision);
    this.sum ^= BigInt(
      `0x${createHash("sha256").update(`${lease} ${key.length} `).update(key).update(value).digest("hex")}`,
    );
  }

  /** Throws OutdatedPreviewError if the key has been created, modified or deleted since the dry run. */
  check(key: Uint8Array, stored: Stored | undefined): void {
    if (this.revisions.get(keyText(key)) !== stored?.modRevision)
      throw new OutdatedPreviewError("failed", `${goQuote(key)} changed after the preview`);
  }
}
