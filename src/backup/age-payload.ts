/**
 * The payload of an age file (https://c2sp.org/age): a 16-byte nonce, then chunks of 64 KiB that are sealed with ChaCha20-Poly1305. The
 * age-encryption package implements this too, but only in JavaScript, which costs a member more than twice the CPU time of OpenSSL.
 */
import { createCipheriv, createDecipheriv, getCiphers, hkdfSync, randomBytes, subtle } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import type { ByteReader } from "./byte-reader.js";

export const nonceBytes = 16;
export const tagBytes = 16;
const chunkBytes = 64 * 1024;
const algorithm = "chacha20-poly1305";
/** The event loop runs after this many chunks, even if the source and the consumer never wait. */
const chunksPerSlice = 4;

/** ChaCha20-Poly1305 with one key. Both methods have read their input when they return. */
interface Cipher {
  seal(nonce: Uint8Array, plaintext: Uint8Array): Promise<Uint8Array>;
  /** Rejects if the tag is wrong. */
  open(nonce: Uint8Array, sealed: Uint8Array): Promise<Uint8Array>;
}

function nodeCipher(key: Uint8Array): Cipher {
  return {
    async seal(nonce, plaintext) {
      const cipher = createCipheriv(algorithm, key, nonce, { authTagLength: tagBytes });
      return Buffer.concat([cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
    },
    async open(nonce, sealed) {
      const decipher = createDecipheriv(algorithm, key, nonce, { authTagLength: tagBytes });
      decipher.setAuthTag(sealed.subarray(-tagBytes));
      const plaintext = decipher.update(sealed.subarray(0, -tagBytes));
      decipher.final();
      return plaintext;
    },
  };
}

/** Bun has the cipher only in the Web Crypto API, where Node 20 and 22 lack it. */
async function webCipher(secret: Uint8Array): Promise<Cipher> {
  const name = "ChaCha20-Poly1305";
  // Node's type declarations do not have this key format yet.
  const format = "raw-secret" as "raw";
  const key = await subtle.importKey(format, secret, name, false, ["encrypt", "decrypt"]).catch((cause: unknown) => {
    throw new Error(`backup encryption needs the cipher ${name}, which this JavaScript runtime lacks`, { cause });
  });
  return {
    seal: async (iv, plaintext) => new Uint8Array(await subtle.encrypt({ name, iv }, key, plaintext)),
    open: async (iv, sealed) => new Uint8Array(await subtle.decrypt({ name, iv }, key, sealed)),
  };
}

async function payloadCipher(fileKey: Uint8Array, nonce: Uint8Array): Promise<Cipher> {
  const key = new Uint8Array(hkdfSync("sha256", fileKey, nonce, "payload", 32));
  return getCiphers().includes(algorithm) ? nodeCipher(key) : await webCipher(key);
}

export async function* sealPayload(reader: ByteReader, fileKey: Uint8Array): AsyncIterable<Uint8Array> {
  const nonce = randomBytes(nonceBytes);
  const cipher = await payloadCipher(fileKey, nonce);
  const block = Buffer.allocUnsafe(chunkBytes);
  yield nonce;
  for (let index = 0, isLast = false; !isLast; ) {
    if (index > 0) await setImmediate();
    // Web Crypto responds in a later iteration of the event loop. On a busy member, waiting for each chunk would limit the throughput.
    const slice: Promise<Uint8Array>[] = [];
    while (!isLast && slice.length < chunksPerSlice) {
      const plaintext = await reader.readInto(block);
      isLast = await reader.isAtEnd();
      slice.push(cipher.seal(chunkNonce(index++, isLast), plaintext));
    }
    yield* await Promise.all(slice);
  }
}

/** Yields only authenticated plaintext. Throws the result of `damaged` for a payload that is truncated, extended or modified. */
export async function* openPayload(
  reader: ByteReader,
  fileKey: Uint8Array,
  damaged: (reason: string) => Error,
): AsyncIterable<Uint8Array> {
  const cipher = await payloadCipher(fileKey, await reader.read(nonceBytes));
  const block = Buffer.allocUnsafe(chunkBytes + tagBytes);
  for (let index = 0, isLast = false; !isLast; index++) {
    const sealed = await reader.readInto(block);
    isLast = await reader.isAtEnd();
    // Only the chunk of an empty file may be empty.
    if (sealed.length < tagBytes + (index === 0 ? 0 : 1)) throw damaged("the encrypted data is truncated");
    let plaintext: Uint8Array;
    try {
      plaintext = await cipher.open(chunkNonce(index, isLast), sealed);
    } catch {
      throw damaged(`the encrypted data is ${isLast ? "truncated or " : ""}modified in chunk ${index + 1}`);
    }
    if (plaintext.length > 0) yield plaintext;
    if (index % chunksPerSlice === chunksPerSlice - 1) await setImmediate();
  }
}

/** An 11-byte big-endian counter, then a byte that marks the last chunk. */
function chunkNonce(index: number, isLast: boolean): Uint8Array {
  const nonce = Buffer.alloc(12);
  nonce.writeUIntBE(index, 5, 6);
  nonce[11] = isLast ? 1 : 0;
  return nonce;
}
