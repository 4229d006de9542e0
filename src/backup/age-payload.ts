/**
 * The payload of an age file (https://c2sp.org/age): a 16-byte nonce, then chunks of 64 KiB that are sealed with ChaCha20-Poly1305. The
 * age-encryption package implements this too, but only in JavaScript, which costs a member more than twice the CPU time of OpenSSL.
 */
import { createCipheriv, createDecipheriv, getCiphers, hkdfSync, randomBytes } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import type { ByteReader } from "./byte-reader.js";
import { explainMissing } from "./optional-packages.js";

export const nonceBytes = 16;
export const tagBytes = 16;
const chunkBytes = 64 * 1024;
const algorithm = "chacha20-poly1305";
/** The event loop runs after this many chunks, even if the source and the consumer never wait. */
const chunksPerSlice = 4;

interface Cipher {
  seal(key: Uint8Array, nonce: Uint8Array, plaintext: Uint8Array): Uint8Array;
  /** Throws if the tag is wrong. */
  open(key: Uint8Array, nonce: Uint8Array, sealed: Uint8Array): Uint8Array;
}

const nativeCipher: Cipher = {
  seal(key, nonce, plaintext) {
    const cipher = createCipheriv(algorithm, key, nonce, { authTagLength: tagBytes });
    return Buffer.concat([cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
  },
  open(key, nonce, sealed) {
    const decipher = createDecipheriv(algorithm, key, nonce, { authTagLength: tagBytes });
    decipher.setAuthTag(sealed.subarray(-tagBytes));
    const plaintext = decipher.update(sealed.subarray(0, -tagBytes));
    decipher.final();
    return plaintext;
  },
};

/** Bun lacks the cipher, and gets the implementation that age-encryption uses. */
async function loadCipher(): Promise<Cipher> {
  if (getCiphers().includes(algorithm)) return nativeCipher;
  const { chacha20poly1305 } = await import("@noble/ciphers/chacha.js").catch(
    explainMissing("@noble/ciphers", "backup encryption"),
  );
  return {
    seal: (key, nonce, plaintext) => chacha20poly1305(key, nonce).encrypt(plaintext),
    open: (key, nonce, sealed) => chacha20poly1305(key, nonce).decrypt(sealed),
  };
}

export async function* sealPayload(reader: ByteReader, fileKey: Uint8Array): AsyncIterable<Uint8Array> {
  const cipher = await loadCipher();
  const nonce = randomBytes(nonceBytes);
  const key = payloadKey(fileKey, nonce);
  const block = Buffer.allocUnsafe(chunkBytes);
  yield nonce;
  for (let index = 0, isLast = false; !isLast; index++) {
    const plaintext = await reader.readInto(block);
    isLast = await reader.isAtEnd();
    yield cipher.seal(key, chunkNonce(index, isLast), plaintext);
    if (index % chunksPerSlice === chunksPerSlice - 1) await setImmediate();
  }
}

/** Yields only authenticated plaintext. Throws the result of `damaged` for a payload that is truncated, extended or modified. */
export async function* openPayload(
  reader: ByteReader,
  fileKey: Uint8Array,
  damaged: (reason: string) => Error,
): AsyncIterable<Uint8Array> {
  const cipher = await loadCipher();
  const key = payloadKey(fileKey, await reader.read(nonceBytes));
  const block = Buffer.allocUnsafe(chunkBytes + tagBytes);
  for (let index = 0, isLast = false; !isLast; index++) {
    const sealed = await reader.readInto(block);
    isLast = await reader.isAtEnd();
    // Only the chunk of an empty file may be empty.
    if (sealed.length < tagBytes + (index === 0 ? 0 : 1)) throw damaged("the encrypted data is truncated");
    let plaintext: Uint8Array;
    try {
      plaintext = cipher.open(key, chunkNonce(index, isLast), sealed);
    } catch {
      throw damaged(`the encrypted data is ${isLast ? "truncated or " : ""}modified in chunk ${index + 1}`);
    }
    if (plaintext.length > 0) yield plaintext;
    if (index % chunksPerSlice === chunksPerSlice - 1) await setImmediate();
  }
}

function payloadKey(fileKey: Uint8Array, nonce: Uint8Array): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", fileKey, nonce, "payload", 32));
}

/** An 11-byte big-endian counter, then a byte that marks the last chunk. */
function chunkNonce(index: number, isLast: boolean): Uint8Array {
  const nonce = Buffer.alloc(12);
  nonce.writeUIntBE(index, 5, 6);
  nonce[11] = isLast ? 1 : 0;
  return nonce;
}
