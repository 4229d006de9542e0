/**
 * Streaming encryption in the age format. The age-encryption package, which loads on first use, writes and verifies the header and does all
 * public-key operations. Errors of the input stream pass through unchanged.
 */
import type * as Age from "age-encryption";
import { errorMessage } from "../base/error-values.js";
import { nonceBytes, openPayload, sealPayload, tagBytes } from "./age-payload.js";
import { ByteReader } from "./byte-reader.js";
import { explainMissing } from "./optional-packages.js";

const versionLine = "age-encryption.org/v1\n";
const headerBytesMax = 1024 * 1024;

export class DecryptionError extends Error {
  override readonly name = "DecryptionError";
  /** Damage to a recipient's entry in the header is indistinguishable from a wrong key, and is reported as `noIdentity`. */
  readonly kind: "noIdentity" | "damaged";

  constructor(kind: "noIdentity" | "damaged", message: string) {
    super(message);
    this.kind = kind;
  }
}

function damaged(reason: string): DecryptionError {
  return new DecryptionError("damaged", reason);
}

function loadAge(): Promise<typeof Age> {
  return import("age-encryption").catch(explainMissing("age-encryption", "backup encryption"));
}

export async function* encrypt(
  chunks: AsyncIterable<Uint8Array>,
  recipients: readonly string[],
): AsyncIterable<Uint8Array> {
  const reader = new ByteReader(chunks);
  try {
    const { header, fileKey } = await createHeader(recipients);
    yield header;
    yield* sealPayload(reader, fileKey);
  } finally {
    await reader.close();
  }
}

/** Throws a {@link DecryptionError}, possibly after yielding the intact part before the damage. */
export async function* decrypt(
  chunks: AsyncIterable<Uint8Array>,
  identities: readonly string[],
): AsyncIterable<Uint8Array> {
  const reader = new ByteReader(chunks);
  try {
    yield* openPayload(reader, await readFileKey(reader, identities), damaged);
  } finally {
    await reader.close();
  }
}

/** Whether one of the identities opens the header. Reads no further. */
export async function canDecrypt(chunks: AsyncIterable<Uint8Array>, identities: readonly string[]): Promise<boolean> {
  const reader = new ByteReader(chunks);
  try {
    await readFileKey(reader, identities);
    return true;
  } catch (error) {
    if (error instanceof DecryptionError) return false;
    throw error;
  } finally {
    await reader.close();
  }
}

/** Adding an identity costs as much as opening a header, and a backup can have hundreds of thousands of objects. */
const decrypters = new WeakMap<readonly string[], Age.Decrypter>();

async function readFileKey(reader: ByteReader, identities: readonly string[]): Promise<Uint8Array> {
  let decrypter = decrypters.get(identities);
  if (decrypter === undefined) {
    decrypter = new (await loadAge()).Decrypter();
    for (const identity of identities) addIdentity(decrypter, identity);
    decrypters.set(identities, decrypter);
  }
  return await openHeader(decrypter, await readHeader(reader));
}

/** Encrypts an empty file and returns its header. An extra recipient, which adds nothing to the header, receives the file key. */
async function createHeader(recipients: readonly string[]): Promise<{ header: Uint8Array; fileKey: Uint8Array }> {
  const encrypter = new (await loadAge()).Encrypter();
  for (const recipient of recipients) encrypter.addRecipient(recipient);
  let fileKey: Uint8Array | undefined;
  encrypter.addRecipient({
    wrapFileKey(key) {
      fileKey = key.slice();
      return [];
    },
  });
  const file = await encrypter.encrypt(new Uint8Array(0));
  if (fileKey === undefined || recipients.length === 0) throw new Error("encryption needs at least one recipient");
  return { header: file.subarray(0, -(nonceBytes + tagBytes)), fileKey };
}

function addIdentity(decrypter: Age.Decrypter, identity: string): void {
  try {
    decrypter.addIdentity(identity);
  } catch {
    // The package's message may quote the key.
    throw new DecryptionError("noIdentity", "an identity is not a valid age secret key");
  }
}

async function readHeader(reader: ByteReader): Promise<Uint8Array> {
  const lines = [await reader.readLine(versionLine.length)];
  if (lines[0]?.toString() !== versionLine) throw damaged("the data does not start with an age header");
  for (let size = 0; ; ) {
    const line = await reader.readLine(headerBytesMax - size);
    if (line.at(-1) !== 0x0a) throw damaged("the age header is incomplete");
    lines.push(line);
    size += line.length;
    if (line.toString("latin1", 0, 3) === "---") return Buffer.concat(lines);
  }
}

async function openHeader(decrypter: Age.Decrypter, header: Uint8Array): Promise<Uint8Array> {
  try {
    return await decrypter.decryptHeader(header);
  } catch (error) {
    if (!errorMessage(error).startsWith("no identity matched")) throw damaged("the age header is damaged");
    throw new DecryptionError("noIdentity", "the data is not encrypted to any of the given identities");
  }
}
