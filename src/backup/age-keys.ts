/** Validates age recipients and reads identity files, without loading the encryption library. Errors never contain a secret key. */
import { createReadStream } from "node:fs";
import { systemErrorMessage } from "../base/go/system-errors.js";
import { decodeText } from "../base/text/text-encoding.js";

/** The length of the key in bytes, by Bech32 prefix: X25519 and post-quantum hybrid keys. */
const recipientBytes: ReadonlyMap<string, number> = new Map([
  ["age", 32],
  ["age1pq", 1216],
]);
const identityBytes: ReadonlyMap<string, number> = new Map([
  ["AGE-SECRET-KEY-", 32],
  ["AGE-SECRET-KEY-PQ-", 32],
]);
const identityFileBytesMax = 1024 * 1024;
const secretKey = /AGE-(SECRET-KEY|PLUGIN)-/i;

/** Throws an error with a message for the user unless `text` is an age public key. */
export function assertRecipient(text: string): void {
  if (isKey(text, recipientBytes)) return;
  throw new Error(`invalid age recipient: ${recipientProblem(text)}`);
}

function recipientProblem(text: string): string {
  if (secretKey.test(text)) return "this is a secret key; use its public key, which `age-keygen -y FILE` prints";
  if (/^(ssh-|ecdsa-|sk-)/.test(text)) return "SSH keys are not supported; create a key with age-keygen";
  if (/^age1(?!pq1)[a-z\d-]+1[a-z\d]{40,}$/.test(text) && hasChecksum(text)) {
    return "plugin recipients are not supported; create a key with age-keygen";
  }
  if (/^age1[a-z\d]{0,70}$/.test(text)) return `"${text}" is incomplete or mistyped`;
  if (text.startsWith("age1")) return "the key is incomplete, mistyped or followed by other text";
  return "expected a public key that starts with age1, as printed by `age-keygen -y FILE`";
}

/** Returns the secret keys in files as age-keygen writes them. */
export async function readIdentities(paths: readonly string[]): Promise<readonly string[]> {
  const identities: string[] = [];
  for (const path of paths) {
    if (secretKey.test(path) && /1[A-Z\d]{20}/i.test(path)) {
      throw new Error("expected the path of an identity file, but got a secret key; save the key in a file");
    }
    identities.push(...parseIdentities(await readIdentityFile(path), path));
  }
  return identities;
}

/** Reads a stream, so that the path may be a pipe and a wrong path to a large file costs nothing. */
async function readIdentityFile(path: string): Promise<string> {
  const chunks: Buffer[] = [];
  try {
    for await (const chunk of createReadStream(path, { end: identityFileBytesMax })) chunks.push(chunk as Buffer);
  } catch (error) {
    const hint = path.startsWith("age1")
      ? "; this is a public key, but decryption needs the file with the secret key"
      : "";
    throw new Error(`cannot read the identity file ${path}: ${systemErrorMessage(error)}${hint}`, { cause: error });
  }
  const bytes = Buffer.concat(chunks);
  if (bytes.length > identityFileBytesMax) throw new Error(`invalid identity file ${path}: it is larger than 1 MiB`);
  return decodeText(bytes);
}

function parseIdentities(text: string, path: string): readonly string[] {
  const identities: string[] = [];
  for (const [index, raw] of text.split(/\r\n|\r|\n/).entries()) {
    const line = raw.trim();
    if (line === "" || line.startsWith("#")) continue;
    if (!isKey(line, identityBytes))
      throw new Error(`invalid identity file ${path}: ${identityProblem(line, index + 1)}`);
    identities.push(line);
  }
  if (identities.length === 0) throw new Error(`invalid identity file ${path}: it contains no secret key`);
  return identities;
}

function identityProblem(line: string, number: number): string {
  if (line.startsWith("age-encryption.org/") || line.startsWith("-----BEGIN AGE ENCRYPTED FILE")) {
    return "it is encrypted, and passphrases are not supported; decrypt it first with `age --decrypt`";
  }
  if (/^(-----BEGIN |ssh-)/.test(line)) return "SSH and PEM keys are not supported; use a key from age-keygen";
  if (line.startsWith("AGE-PLUGIN-")) return `line ${number} is a plugin identity, and plugins are not supported`;
  if (/^(Public key: )?age1/.test(line)) {
    return `line ${number} is a public key, but decryption needs the secret key (AGE-SECRET-KEY-1...)`;
  }
  if (secretKey.test(line)) return `the secret key on line ${number} is incomplete, mistyped or next to other text`;
  return `line ${number} is not an age secret key (AGE-SECRET-KEY-1...)`;
}

const alphabet = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const checksumLength = 6;
const generator: readonly number[] = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];

function isKey(text: string, lengths: ReadonlyMap<string, number>): boolean {
  const separator = text.lastIndexOf("1");
  const bytes = lengths.get(text.slice(0, separator));
  if (bytes === undefined || (text !== text.toLowerCase() && text !== text.toUpperCase())) return false;
  return text.length - separator - 1 === Math.ceil((bytes * 8) / 5) + checksumLength && hasChecksum(text.toLowerCase());
}

/** Verifies the checksum of a lowercase Bech32 string (BIP 173). */
function hasChecksum(text: string): boolean {
  const separator = text.lastIndexOf("1");
  const prefix = [...Buffer.from(text.slice(0, separator))];
  const data = Array.from(text.slice(separator + 1), (character) => alphabet.indexOf(character));
  let checksum = 1;
  for (const value of [...prefix.map((code) => code >> 5), 0, ...prefix.map((code) => code & 31), ...data]) {
    const top = checksum >> 25;
    checksum = ((checksum & 0x1ffffff) << 5) ^ value;
    for (const [bit, term] of generator.entries()) if ((top >> bit) & 1) checksum ^= term;
  }
  return checksum === 1 && !data.includes(-1);
}
