/**
 * JWT authentication. Each token holds a user name and an auth revision, and is signed with the operator's key. Only the configured signing
 * method is accepted, regardless of the token's header. A member with only a public key can verify tokens but not issue them.
 */
import { createHash, createPrivateKey, createPublicKey, createSecretKey, type KeyObject } from "node:crypto";
import { readFile } from "node:fs/promises";
import type * as Jose from "jose";
import { status, WireError } from "../../../../proto/status.js";
import { errorMessage } from "../../../base/error-values.js";
import { decodePem } from "../../../base/text/text-encoding.js";
import type { Clock } from "../../../runtime/clock.js";
import type { Identity, TokenProvider } from "./tokens.js";

export interface JwtTokensOptions {
  /** JWT algorithm name, such as RS256. */
  readonly method: string;
  /** Paths of the PEM key files. For the HMAC methods (such as HS256), the private key file contains the raw secret instead of PEM. */
  readonly publicKeyFile: string | undefined;
  readonly privateKeyFile: string | undefined;
  readonly ttlMs: number;
  readonly clock: Pick<Clock, "wallMs">;
}

/** A token whose signature has been verified. */
interface VerifiedToken {
  readonly identity: Identity;
  readonly validUntilMs: number;
}

/** Maximum number of verified tokens that are cached to avoid repeating the signature check. */
const cachedTokensMax = 1024;

/** Thrown if the keys given in `--auth-token` cannot be used. */
export class JwtKeyError extends Error {
  override readonly name = "JwtKeyError";
}

interface Keys {
  readonly sign: KeyObject | undefined;
  readonly verify: KeyObject;
}

export class JwtTokens implements TokenProvider {
  private readonly options: JwtTokensOptions;
  private readonly jose: typeof Jose;
  private readonly keys: Keys;
  /** LRU cache keyed by the token's digest, least recently used first. */
  private readonly verified = new Map<string, VerifiedToken>();

  private constructor(options: JwtTokensOptions, jose: typeof Jose, keys: Keys) {
    this.options = options;
    this.jose = jose;
    this.keys = keys;
  }

  /** Loads and tests the keys. Rejects with {@link JwtKeyError} if they cannot be used. */
  static async open(options: JwtTokensOptions): Promise<JwtTokens> {
    const tokens = new JwtTokens(options, await loadJose(), await readKeys(options));
    await tokens.testKeys();
    return tokens;
  }

  async assign({ user, authRevision }: Identity): Promise<string> {
    const { sign } = this.keys;
    if (sign === undefined) throw new WireError(status.TokenVerifyOnly);
    const { clock, ttlMs, method } = this.options;
    const expirationSeconds = Math.floor((clock.wallMs() + ttlMs) / 1000);
    return new this.jose.SignJWT({ username: user, revision: authRevision })
      .setProtectedHeader({ alg: method, typ: "JWT" })
      .setExpirationTime(expirationSeconds)
      .sign(sign);
  }

  async identify(token: string): Promise<Identity | undefined> {
    const digest = createHash("sha256").update(token).digest("base64");
    const found = this.verified.get(digest);
    this.verified.delete(digest);
    const verified = found ?? (await this.verify(token));
    if (verified === undefined || verified.validUntilMs <= this.options.clock.wallMs()) return undefined;
    this.verified.set(digest, verified);
    for (const oldest of this.verified.keys()) {
      if (this.verified.size <= cachedTokensMax) break;
      this.verified.delete(oldest);
    }
    return verified.identity;
  }

  /** Returns undefined if the signature is invalid, the token has expired, or a claim is missing or malformed. */
  private async verify(token: string): Promise<VerifiedToken | undefined> {
    const { username, revision, exp } = (await this.verifiedPayload(token)) ?? {};
    const hasUsername = typeof username === "string" && username !== "";
    if (!hasUsername || typeof revision !== "number" || !Number.isSafeInteger(revision)) return undefined;
    const validUntilMs = exp === undefined ? Number.POSITIVE_INFINITY : exp * 1000;
    return { identity: { user: username, authRevision: revision }, validUntilMs };
  }

  private async verifiedPayload(token: string): Promise<Jose.JWTPayload | undefined> {
    const { method, clock } = this.options;
    const options = { algorithms: [method], currentDate: new Date(clock.wallMs()) };
    try {
      return (await this.jose.jwtVerify(token, this.keys.verify, options)).payload;
    } catch (error) {
      // The client is not given the reason why the token is invalid.
      if (error instanceof this.jose.errors.JOSEError) return undefined;
      throw error;
    }
  }

  /** Signs and verifies a sample token, so that short or mismatched keys fail at startup instead of at the first login. */
  private async testKeys(): Promise<void> {
    if (this.keys.sign === undefined) return;
    const token = await this.signSampleToken();
    if ((await this.verifiedPayload(token)) !== undefined) return;
    throw new JwtKeyError("auth-token: the public key does not match the private key");
  }

  private async signSampleToken(): Promise<string> {
    try {
      return await this.assign({ user: "sample", authRevision: 1 });
    } catch (cause) {
      throw new JwtKeyError(`auth-token: the private key cannot be used with sign-method=${this.options.method}`, {
        cause,
      });
    }
  }
}

/** The key type and curve that each signing method requires, using Node's names. Methods not listed here require RSA keys. */
const keyTypes = new Map([
  ["ES256", "ec prime256v1"],
  ["ES384", "ec secp384r1"],
  ["ES512", "ec secp521r1"],
  ["EdDSA", "ed25519"],
]);

/** Minimum size of an RSA key. The jose library rejects shorter keys (RFC 7518, section 3.3). */
export const rsaBitsMin = 2048;

function assertKeyMatchesMethod(method: string, { asymmetricKeyType, asymmetricKeyDetails }: KeyObject): void {
  const kind = [asymmetricKeyType, asymmetricKeyDetails?.namedCurve].filter((part) => part !== undefined).join(" ");
  const needed = keyTypes.get(method) ?? "rsa";
  if (kind !== needed)
    throw new JwtKeyError(`auth-token: the key type is ${kind}, but sign-method=${method} requires key type ${needed}`);
  const bits = asymmetricKeyDetails?.modulusLength;
  if (bits !== undefined && bits < rsaBitsMin) {
    throw new JwtKeyError(`auth-token: the RSA key has ${bits} bits: use a key with at least ${rsaBitsMin} bits`);
  }
}

async function loadJose(): Promise<typeof Jose> {
  try {
    return await import("jose");
  } catch (cause) {
    throw new JwtKeyError('auth-token: jwt needs the package "jose", which is not installed', { cause });
  }
}

/** Reads the signing and verification keys. The public key can be derived from the private key, so one file is enough. */
async function readKeys({ method, publicKeyFile, privateKeyFile }: JwtTokensOptions): Promise<Keys> {
  const privatePem = privateKeyFile === undefined ? undefined : await readKey("priv-key", privateKeyFile);
  const publicPem = publicKeyFile === undefined ? undefined : await readKey("pub-key", publicKeyFile);
  if (method.startsWith("HS")) {
    if (privatePem === undefined) throw new JwtKeyError(`auth-token: sign-method=${method} needs priv-key`);
    const secret = createSecretKey(privatePem);
    return { sign: secret, verify: secret };
  }
  const sign =
    privatePem === undefined ? undefined : parseKey("priv-key", () => createPrivateKey(decodePem(privatePem)));
  const source = publicPem === undefined ? sign : decodePem(publicPem);
  if (source === undefined) throw new JwtKeyError(`auth-token: sign-method=${method} needs pub-key or priv-key`);
  const verify = parseKey("pub-key", () => createPublicKey(source));
  assertKeyMatchesMethod(method, sign ?? verify);
  assertKeyMatchesMethod(method, verify);
  return { sign, verify };
}

async function readKey(option: string, path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (cause) {
    throw new JwtKeyError(`auth-token: failed to read ${option}: ${errorMessage(cause)}`, { cause });
  }
}

function parseKey(option: string, parse: () => KeyObject): KeyObject {
  try {
    return parse();
  } catch (cause) {
    throw new JwtKeyError(`auth-token: ${option} does not contain a PEM key: ${errorMessage(cause)}`, { cause });
  }
}
