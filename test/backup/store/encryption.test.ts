/** Encryption with both implementations of the cipher, checked against the `age` program, and the parsing of keys. */
import { execFileSync } from "node:child_process";
import type * as Crypto from "node:crypto";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateHybridIdentity, generateX25519Identity, identityToRecipient } from "age-encryption";
import { beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { assertRecipient, readIdentities } from "../../../src/backup/age-keys.js";
import { decrypt, encrypt } from "../../../src/backup/encryption.js";
import { isInstalled } from "../../support/programs.js";
import { concat, inChunks, scratchDirectory } from "./streams.js";

const runtime = vi.hoisted(() => ({ hasCipher: true, hasWebCipher: true }));
vi.mock("node:crypto", async (importOriginal) => {
  const crypto = await importOriginal<typeof Crypto>();
  type Parameters = { iv: Uint8Array };
  const options = { authTagLength: 16 };
  // Stands in for Bun's Web Crypto. test/package/standalone.test.ts uses the real one.
  const subtle = {
    importKey: async (_: string, key: Uint8Array) => (runtime.hasWebCipher ? key : Promise.reject(new Error("no"))),
    async encrypt({ iv }: Parameters, key: Uint8Array, plaintext: Uint8Array) {
      const cipher = crypto.createCipheriv("chacha20-poly1305", key, iv, options);
      return Buffer.concat([cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
    },
    async decrypt({ iv }: Parameters, key: Uint8Array, sealed: Uint8Array) {
      const decipher = crypto.createDecipheriv("chacha20-poly1305", key, iv, options).setAuthTag(sealed.subarray(-16));
      return Buffer.concat([decipher.update(sealed.subarray(0, -16)), decipher.final()]);
    },
  };
  return { ...crypto, subtle, getCiphers: () => (runtime.hasCipher ? crypto.getCiphers() : []) };
});

const identity = await generateX25519Identity();
const recipient = await identityToRecipient(identity);
const otherIdentity = await generateX25519Identity();
const chunk = 64 * 1024;
const data = randomBytes(3 * chunk);

function fileWith(content: string | Buffer): string {
  const path = join(scratchDirectory(), "key.txt");
  writeFileSync(path, content);
  return path;
}

const age = (input: Buffer, ...args: string[]): Buffer => execFileSync("age", args, { input, maxBuffer: 2 ** 25 });

const mistype = (key: string): string =>
  key.slice(0, -2) + (key.at(-2)?.toLowerCase() === "2" ? "3" : "2") + key.slice(-1);

const seal = (bytes: Buffer, recipients = [recipient]): Promise<Buffer> =>
  concat(encrypt(inChunks(bytes, 50_000), recipients));
const unseal = (bytes: Buffer, identities = [identity], size = 50_000): Promise<Buffer> =>
  concat(decrypt(inChunks(bytes, size), identities));

describe.each([
  ["Web Crypto", false],
  ["Node's cipher", true],
])("encryption with %s", (_, hasCipher) => {
  beforeAll(() => {
    runtime.hasCipher = hasCipher;
  });

  it
    .runIf(isInstalled("age"))
    .each([
      0,
      1,
      chunk - 1,
      chunk,
      chunk + 1,
      2 * chunk - 1,
      2 * chunk,
      2 * chunk + 1,
      4 * chunk,
      4 * chunk + 1,
      ...(hasCipher ? [257 * chunk] : []),
    ])("is compatible with age in both directions for %i bytes", async (size) => {
    const plaintext = randomBytes(size);
    expect(age(await seal(plaintext), "--decrypt", "--identity", fileWith(identity))).toEqual(plaintext);
    expect(await unseal(age(plaintext, "--recipient", recipient))).toEqual(plaintext);
  });

  it("detects truncation, additions, reordering and flipped bits", async () => {
    const sealed = await seal(data);
    const step = chunk + 16;
    const payload = sealed.length - 3 * step;
    const ends = [
      0,
      10,
      30,
      payload - 17,
      payload - 16,
      payload - 1,
      payload,
      payload + step,
      payload + step + 16,
      -16,
      -1,
    ];
    const flipped = [0, payload - 30, payload - 1, payload, payload + step, sealed.length - 1].map((at) => {
      const copy = Buffer.from(sealed);
      copy.writeUInt8(copy.readUInt8(at) ^ 1, at);
      return copy;
    });
    const [first, second] = [0, 1].map((index) =>
      sealed.subarray(payload + index * step, payload + (index + 1) * step),
    );
    const swapped = Buffer.concat([sealed.subarray(0, payload), second ?? data, first ?? data, sealed.subarray(-step)]);
    const extended = Buffer.concat([sealed, Buffer.of(0)]);
    for (const damaged of [...ends.map((end) => sealed.subarray(0, end)), ...flipped, swapped, extended]) {
      await expect(unseal(damaged)).rejects.toMatchObject({ name: "DecryptionError", kind: "damaged" });
    }
  });
});

describe("encryption", () => {
  it("works with any one of several keys, and with input split into single bytes", async () => {
    const sealed = await seal(Buffer.from("text"), [await identityToRecipient(otherIdentity), recipient]);
    expect(String(await unseal(sealed, [await generateX25519Identity(), identity], 1))).toBe("text");
    expect(String(await unseal(sealed, [otherIdentity]))).toBe("text");
  });

  it("accepts post-quantum keys", async () => {
    const hybrid = await generateHybridIdentity();
    const publicKey = await identityToRecipient(hybrid);
    assertRecipient(publicKey);
    expect(await unseal(await seal(data, [publicKey]), [...(await readIdentities([fileWith(hybrid)]))])).toEqual(data);
  });

  it("distinguishes a wrong key from damage, and needs a recipient", async () => {
    await expect(unseal(await seal(data), [otherIdentity])).rejects.toMatchObject({ kind: "noIdentity" });
    await expect(unseal(await seal(data), [])).rejects.toMatchObject({ kind: "noIdentity" });
    await expect(seal(data, [])).rejects.toThrow("at least one recipient");
  });

  it("does not mistake a runtime without the cipher for damage", async () => {
    const sealed = await seal(data);
    Object.assign(runtime, { hasCipher: false, hasWebCipher: false });
    onTestFinished(() => void Object.assign(runtime, { hasCipher: true, hasWebCipher: true }));
    const error = { name: "Error", message: expect.stringContaining("needs the cipher ChaCha20-Poly1305") };
    await expect(seal(data)).rejects.toMatchObject(error);
    await expect(unseal(sealed)).rejects.toMatchObject(error);
  });

  it("passes on the errors of its input", async () => {
    const reason = new Error("input");
    async function* failAfter(bytes: Buffer): AsyncIterable<Uint8Array> {
      yield* inChunks(bytes);
      throw reason;
    }
    const sealed = await seal(data);
    await expect(concat(encrypt(failAfter(data), [recipient]))).rejects.toBe(reason);
    for (const end of [30, chunk])
      await expect(concat(decrypt(failAfter(sealed.subarray(0, end)), [identity]))).rejects.toBe(reason);
  });

  it("reads only as far as its consumer, lets the event loop run, and closes its input", async () => {
    let read = 0;
    let isClosed = false;
    async function* endless(): AsyncIterable<Uint8Array> {
      try {
        for (; ; read++) yield await Promise.resolve(data.subarray(0, chunk));
      } finally {
        isClosed = true;
      }
    }
    let received = 0;
    let hasTicked = false;
    for await (const _ of decrypt(encrypt(endless(), [recipient]), [identity])) {
      if (++received === 10) break;
      if (received === 1) setImmediate(() => (hasTicked = true));
    }
    expect(read).toBeLessThan(15);
    expect({ hasTicked, isClosed }).toEqual({ hasTicked: true, isClosed: true });
  });
});

describe("keys", () => {
  const secretPart = new RegExp(identity.slice(20, 40), "i");

  it.each([
    ["a typo", mistype(recipient), "incomplete or mistyped"],
    ["a truncated key", recipient.slice(0, -1), "incomplete or mistyped"],
    ["a secret key", identity, "this is a secret key"],
    ["a whole identity file", `# public key: ${recipient}\n${identity.toLowerCase()}`, "this is a secret key"],
    ["an SSH key", "ssh-ed25519 AAAAC3Nza", "SSH keys are not supported"],
    ["a path", "key.txt", "starts with age1"],
  ])("refuses %s as a recipient", (_, text, message) => {
    expect(() => assertRecipient(text)).toThrow(message);
    expect(() => assertRecipient(text)).not.toThrow(secretPart);
  });

  it("reads several keys and files, with comments, CRLF and byte order marks", async () => {
    const text = `\uFEFF# created: today\r\n# public key: ${recipient}\r\n${identity} \r\n\r\n${otherIdentity}`;
    const files = [fileWith(text), fileWith(Buffer.from(text, "utf16le"))];
    expect(await readIdentities(files)).toEqual([identity, otherIdentity, identity, otherIdentity]);
  });

  it.each([
    ["no key", "# comment\n", "contains no secret key"],
    ["a public key", recipient, "line 1 is a public key"],
    ["a typo", `\n${mistype(identity)}`, "the secret key on line 2 is incomplete, mistyped"],
    ["a passphrase", "age-encryption.org/v1\n-> scrypt", "passphrases are not supported"],
    ["a passphrase and armor", "-----BEGIN AGE ENCRYPTED FILE-----", "passphrases are not supported"],
    ["an SSH key", "-----BEGIN OPENSSH PRIVATE KEY-----", "SSH and PEM keys are not supported"],
    ["a plugin", "AGE-PLUGIN-YUBIKEY-1QQQ", "plugins are not supported"],
    ["too much data", "#".repeat(2 ** 21), "larger than 1 MiB"],
  ])("refuses an identity file with %s", async (_, content, message) => {
    const reading = readIdentities([fileWith(content)]);
    await expect(reading).rejects.toThrow(message);
    await expect(reading).rejects.not.toThrow(secretPart);
  });

  it("does not repeat a secret key that is given as a path", async () => {
    await expect(readIdentities([identity])).rejects.toThrow(/^expected the path of an identity file[^1]*$/);
    await expect(readIdentities(["absent.txt"])).rejects.toThrow("absent.txt: no such file or directory");
  });
});
