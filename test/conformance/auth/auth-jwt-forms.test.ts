/**
 * Conformance: forged and malformed JWTs. They are unsigned, signed with a key that the token itself names, assembled from parts of other
 * tokens, outside their validity period, or have claims of the wrong type. etcd 3.5 behaves the same except for `differences35`.
 */
import { createHmac, generateKeyPairSync, type KeyObject, sign } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { targets } from "../../support/targets.js";
import { bytes } from "../message-builders.js";
import { outcomeOf } from "./auth-calls.js";
import { populate } from "./auth-fixture.js";

const dir = mkdtempSync(join(tmpdir(), "litecd-jwt-"));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

const ours = generateKeyPairSync("rsa", { modulusLength: 2048 });
const untrusted = generateKeyPairSync("rsa", { modulusLength: 2048 });
const curve = generateKeyPairSync("ec", { namedCurve: "P-256" });
const [publicFile, privateFile] = [join(dir, "server.pub"), join(dir, "server.key")];
const publicPem = ours.publicKey.export({ type: "spki", format: "pem" }).toString();
writeFileSync(publicFile, publicPem);
writeFileSync(privateFile, ours.privateKey.export({ type: "pkcs1", format: "pem" }));

type Claims = Readonly<Record<string, unknown>>;

function part(content: Claims | string): string {
  return Buffer.from(typeof content === "string" ? content : JSON.stringify(content)).toString("base64url");
}

const rs256: Claims = { alg: "RS256", typ: "JWT" };

/** Builds a token by hand, since JWT libraries refuse to produce most of these. */
function signed(claims: Claims | string, header: Claims | string = rs256, key: KeyObject = ours.privateKey): string {
  const content = `${part(header)}.${part(claims)}`;
  return `${content}.${sign("sha256", Buffer.from(content), key).toString("base64url")}`;
}

function hmac(claims: Claims, secret: string): string {
  const content = `${part({ alg: "HS256", typ: "JWT" })}.${part(claims)}`;
  return `${content}.${createHmac("sha256", secret).update(content).digest("base64url")}`;
}

/** Returns the tokens to test, by label. `good` holds the claims of a valid token for alice. */
function tokens(good: Claims & { readonly revision: number }): Readonly<Record<string, string>> {
  const [head = "", body = "", signature = ""] = signed(good).split(".");
  const nowSeconds = Math.floor(Date.now() / 1000);
  const { exp: _exp, ...withoutExp } = good;
  const jwk = untrusted.publicKey.export({ format: "jwk" });
  return {
    good: signed(good),
    "with extra claims, one of them long": signed({ ...good, more: "x".repeat(4000), admin: true }),
    "not signed": `${part({ alg: "none", typ: "JWT" })}.${body}.`,
    "not signed, with alg capitalized": `${part({ alg: "None" })}.${body}.`,
    "with alg none and a signature": `${part({ alg: "NONE" })}.${body}.${signature}`,
    "without alg": `${part({ typ: "JWT" })}.${body}.${signature}`,
    "with a numeric alg": `${part({ alg: 256 })}.${body}.${signature}`,
    "HMAC with the public key as the secret": hmac(good, publicPem),
    "HMAC with the public key as the secret, without its trailing newline": hmac(good, publicPem.trimEnd()),
    "HMAC with an empty secret": hmac(good, ""),
    "signed with an untrusted key of another algorithm family": signed(good, { alg: "ES256" }, curve.privateKey),
    "with alg changed to another padding scheme": `${part({ alg: "PS256" })}.${body}.${signature}`,
    "signed with an untrusted key": signed(good, rs256, untrusted.privateKey),
    "signed with an untrusted key embedded as jwk": signed(good, { ...rs256, jwk }, untrusted.privateKey),
    "signed with an untrusted key, with a file path as kid": signed(
      good,
      { ...rs256, kid: publicFile },
      untrusted.privateKey,
    ),
    "signed with an untrusted key, with a URL as jku": signed(
      good,
      { ...rs256, jku: "http://127.0.0.1:1/" },
      untrusted.privateKey,
    ),
    "with another user's claims": `${head}.${part({ ...good, username: "root" })}.${signature}`,
    "with a modified header": `${part({ alg: "RS256", typ: "JWT", kid: "1" })}.${body}.${signature}`,
    "without its signature": `${head}.${body}.`,
    "without its third part": `${head}.${body}`,
    "with a fourth part": `${head}.${body}.${signature}.${signature}`,
    "with half its signature": `${head}.${body}.${signature.slice(0, signature.length / 2)}`,
    "with padding": `${head}.${body}.${signature}==`,
    "just expired": signed({ ...good, exp: nowSeconds - 1 }),
    "with a negative exp": signed({ ...good, exp: -1 }),
    "with a non-numeric exp": signed({ ...good, exp: "soon" }),
    "without exp": signed(withoutExp),
    "with nbf in the future": signed({ ...good, nbf: nowSeconds + 86_400 }),
    "with a non-numeric nbf": signed({ ...good, nbf: "x" }),
    "with iat in the future": signed({ ...good, iat: nowSeconds + 86_400 }),
    "with a number as username": signed({ ...good, username: 7 }),
    "with an object as username": signed({ ...good, username: { name: "alice" } }),
    "with an empty username": signed({ ...good, username: "" }),
    "for an unknown user": signed({ ...good, username: "__proto__" }),
    "with a string as revision": signed({ ...good, revision: String(good.revision) }),
    "with a fractional revision": signed({ ...good, revision: good.revision + 0.5 }),
    "with an outdated revision": signed({ ...good, revision: good.revision - 1 }),
    "with a negative revision": signed({ ...good, revision: -1 }),
    "with a null revision": signed({ ...good, revision: null }),
    "with an array as claims": signed("[]"),
    "with invalid JSON as claims": signed('{"username":"alice"'),
    "with invalid JSON as header": signed(good, "RS256"),
    "with an unknown critical header parameter": signed(good, { ...rs256, crit: ["x"], x: 1 }),
    "with a nested token as claims": signed(signed(good)),
    "ten kilobytes of dots": ".".repeat(10_000),
    "ten kilobytes of letters": "x".repeat(10_000),
  };
}

const oldRevision = "INVALID_ARGUMENT etcdserver: revision of auth store is old";
const invalidToken = "UNAUTHENTICATED etcdserver: invalid auth token";

/** Expected outcomes. Every token that is not listed is invalid. */
const outcomes: Readonly<Record<string, string>> = {
  good: "ok",
  "with extra claims, one of them long": "ok",
  // The key's owner may issue tokens that stay valid until the next change to users or roles.
  "without exp": "ok",
  "with iat in the future": "ok",
  "with padding": "ok",
  "for an unknown user": "PERMISSION_DENIED etcdserver: permission denied",
  "with an outdated revision": oldRevision,
  "with a negative revision": oldRevision,
};

const differences35: Readonly<Record<string, string>> = {
  // etcd 3.5's JWT library rejects a padded signature and checks `iat`. The library of etcd 3.7 does neither.
  "with padding": invalidToken,
  "with iat in the future": invalidToken,
  // etcd 3.5 truncates fractions, treats an empty name as an unknown user, and ignores `crit` in violation of RFC 7515 (4.1.11).
  "with a fractional revision": "ok",
  "with an empty username": "PERMISSION_DENIED etcdserver: permission denied",
  "with an unknown critical header parameter": "ok",
};

async function tryTokens(client: RawClient): Promise<Readonly<Record<string, string>>> {
  await populate(client);
  const exp = Math.floor(Date.now() / 1000) + 600;
  const rootToken = signed({ username: "root", revision: 1, exp });
  const { authRevision } = await client.authStatus({}, { metadata: { token: rootToken } });
  const all = Object.entries(tokens({ username: "alice", revision: Number(authRevision), exp }));
  const results = all.map(async ([name, token]) => {
    return [name, await outcomeOf(client.range({ key: bytes("a/") }, { metadata: { token } }))] as const;
  });
  return Object.fromEntries(await Promise.all(results));
}

describe.each(targets)("JWT validation [$name]", (target) => {
  it("depends only on the signature, the validity period and the claims", async () => {
    const token = `jwt,pub-key=${publicFile},priv-key=${privateFile},sign-method=RS256,ttl=10m`;
    const server = await target.start({ "bcrypt-cost": "4", "auth-token": token });
    const client = rawClient(server.endpoint);
    try {
      const expected = { ...outcomes, ...(target.isEtcd35 ? differences35 : {}) };
      const actual = await tryTokens(client);
      expect(actual).toEqual(
        Object.fromEntries(Object.keys(actual).map((name) => [name, expected[name] ?? invalidToken])),
      );
    } finally {
      client.close();
      await server.close();
    }
  });
});
