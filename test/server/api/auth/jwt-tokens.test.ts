/** JWTs: every signing method, and unusable keys. The conformance suite covers calls with invalid tokens. */
import { generateKeyPairSync, randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { decodeJwt, decodeProtectedHeader } from "jose";
import { afterAll, describe, expect, it, vi } from "vitest";
import { status } from "../../../../proto/status.js";
import { JwtTokens, type JwtTokensOptions } from "../../../../src/server/api/auth/jwt-tokens.js";
import { markedEncodings } from "../../../support/files/text-encodings.js";
import { like } from "../wire.js";

const dir = mkdtempSync(join(tmpdir(), "litecd-jwt-"));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

interface KeyFiles {
  readonly publicKeyFile: string;
  readonly privateKeyFile: string;
}

const keyPairGenerators = {
  RS: () => generateKeyPairSync("rsa", { modulusLength: 2048 }),
  PS: () => generateKeyPairSync("rsa", { modulusLength: 2048 }),
  ES256: () => generateKeyPairSync("ec", { namedCurve: "P-256" }),
  ES384: () => generateKeyPairSync("ec", { namedCurve: "P-384" }),
  ES512: () => generateKeyPairSync("ec", { namedCurve: "P-521" }),
  Ed: () => generateKeyPairSync("ed25519"),
} as const;

let files = 0;

function keyFiles(kind: keyof typeof keyPairGenerators): KeyFiles {
  const { publicKey, privateKey } = keyPairGenerators[kind]();
  files += 1;
  const [publicKeyFile, privateKeyFile] = [join(dir, `${files}.pub`), join(dir, `${files}.key`)];
  writeFileSync(publicKeyFile, publicKey.export({ type: "spki", format: "pem" }));
  writeFileSync(privateKeyFile, privateKey.export({ type: "pkcs8", format: "pem" }));
  return { publicKeyFile, privateKeyFile };
}

let nowMs = Date.parse("2026-01-01");
const clock = { wallMs: () => nowMs };

function open(method: string, keys: Partial<KeyFiles>): Promise<JwtTokens> {
  const none = { publicKeyFile: undefined, privateKeyFile: undefined };
  return JwtTokens.open({ method, ttlMs: 60_000, clock, ...none, ...keys } satisfies JwtTokensOptions);
}

/** Copies the key files in another text encoding. */
function inEncoding(encode: (pem: string) => Buffer, keys: KeyFiles): KeyFiles {
  files += 1;
  const [publicKeyFile, privateKeyFile] = [join(dir, `${files}.pub`), join(dir, `${files}.key`)];
  writeFileSync(publicKeyFile, encode(readFileSync(keys.publicKeyFile, "utf8")));
  writeFileSync(privateKeyFile, encode(readFileSync(keys.privateKeyFile, "utf8")));
  return { publicKeyFile, privateKeyFile };
}

const alice = { user: "alice", authRevision: 7 };

describe("a JWT", () => {
  const rsa = keyFiles("RS");
  const methods: readonly (readonly [string, Partial<KeyFiles>])[] = [
    ...["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"].map((method) => [method, rsa] as const),
    ["ES256", keyFiles("ES256")],
    ["ES384", keyFiles("ES384")],
    ["ES512", keyFiles("ES512")],
    ["EdDSA", keyFiles("Ed")],
  ];

  it.each(markedEncodings)("can use key files encoded in %s", async (_name, encode) => {
    const tokens = await open("RS256", inEncoding(encode, rsa));
    expect(await tokens.identify(await tokens.assign(alice))).toEqual(alice);
  });

  it.each(methods)(
    "signed with %s carries the user and the auth revision, and is valid until it expires",
    async (method, keys) => {
      const tokens = await open(method, keys);
      const token = await tokens.assign(alice);
      expect(decodeProtectedHeader(token)).toMatchObject({ alg: method });
      expect(decodeJwt(token)).toEqual({ username: "alice", revision: 7, exp: nowMs / 1000 + 60 });
      expect(await tokens.identify(token)).toEqual(alice);
      nowMs += 59_999;
      expect(await tokens.identify(token)).toEqual(alice);
      nowMs += 1;
      expect(await tokens.identify(token)).toBeUndefined();
    },
  );

  it("signed with a secret needs only priv-key", async () => {
    const privateKeyFile = join(dir, "secret");
    writeFileSync(privateKeyFile, randomBytes(64));
    const tokens = await open("HS256", { privateKeyFile });
    expect(await tokens.identify(await tokens.assign(alice))).toEqual(alice);
    await expect(open("HS256", { publicKeyFile: privateKeyFile })).rejects.toThrow("sign-method=HS256 needs priv-key");
  });

  it("from another member is accepted by a member with only the public key, which cannot issue tokens", async () => {
    const issuer = await open("RS256", { privateKeyFile: rsa.privateKeyFile });
    const verifier = await open("RS256", { publicKeyFile: rsa.publicKeyFile });
    expect(await verifier.identify(await issuer.assign(alice))).toEqual(alice);
    await expect(verifier.assign(alice)).rejects.toMatchObject(like(status.TokenVerifyOnly));
  });

  it("signed with the same key but another method is rejected", async () => {
    const token = await (await open("PS256", rsa)).assign(alice);
    expect(await (await open("RS256", rsa)).identify(token)).toBeUndefined();
  });

  it("is verified again only after eviction from the cache of the 1024 most recently used tokens", async () => {
    const tokens = await open("ES256", keyFiles("ES256"));
    const issue = async (authRevision: number) => {
      const token = await tokens.assign({ user: "alice", authRevision });
      await tokens.identify(token);
      return token;
    };
    const [reused, oldest] = [await issue(1), await issue(2)];
    for (let revision = 3; revision <= 1024; revision += 1) await issue(revision);
    using verify = vi.spyOn(crypto.subtle, "verify");
    await tokens.identify(reused);
    expect(verify).toHaveBeenCalledTimes(0);
    await issue(1025);
    verify.mockClear();
    expect(await tokens.identify(reused)).toEqual({ user: "alice", authRevision: 1 });
    expect(verify).toHaveBeenCalledTimes(0);
    expect(await tokens.identify(oldest)).toEqual({ user: "alice", authRevision: 2 });
    expect(verify).toHaveBeenCalledTimes(1);
  });

  it("is rejected if malformed, whatever its length", async () => {
    const tokens = await open("RS256", rsa);
    for (const garbage of ["", ".", "..", "a.b.c", "{}", "\0", "é.é.é", "x".repeat(100_000), ".".repeat(100_000)]) {
      expect(await tokens.identify(garbage), garbage.slice(0, 10)).toBeUndefined();
    }
  });
});

describe("JWT setup fails with", () => {
  const rsa = keyFiles("RS");
  const cases: readonly (readonly [string, string, Partial<KeyFiles>, RegExp])[] = [
    ["no key", "RS256", {}, /needs pub-key or priv-key/],
    ["a missing key file", "RS256", { privateKeyFile: join(dir, "none") }, /failed to read priv-key: ENOENT/],
    [
      "a public key in place of the private key",
      "RS256",
      { privateKeyFile: rsa.publicKeyFile },
      /priv-key does not contain a PEM key/,
    ],
    ["a key of the wrong type", "ES256", rsa, /the key type is rsa, but sign-method=ES256 requires/],
    [
      "a public key of the wrong type",
      "EdDSA",
      { publicKeyFile: rsa.publicKeyFile },
      /the key type is rsa, but sign-method=EdDSA requires/,
    ],
    [
      "a key on the wrong curve",
      "ES256",
      keyFiles("ES384"),
      /the key type is ec secp384r1, but sign-method=ES256 requires/,
    ],
    [
      "keys that do not form a pair",
      "RS256",
      { ...rsa, publicKeyFile: keyFiles("RS").publicKeyFile },
      /the public key does not match the private key/,
    ],
  ];
  it.each(cases)("%s", async (_what, method, keys, expectedError) => {
    await expect(open(method, keys)).rejects.toThrow(expectedError);
  });
});
