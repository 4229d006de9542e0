/**
 * Conformance: forged web tokens: unsigned, signed with a key that the token itself names, combined from parts of others, out of
 * their time, and with claims of other types. A real etcd 3.5 decides alike, except where a case says otherwise.
 */
import { createHmac, generateKeyPairSync, type KeyObject, sign } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { type RawClient, rawClient } from "../support/raw-client.js";
import { targets } from "../support/targets.js";
import { outcomeOf } from "./auth-calls.js";
import { populate } from "./auth-world.js";
import { bytes } from "./words.js";

const dir = mkdtempSync(join(tmpdir(), "litecd-jwt-"));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

const ours = generateKeyPairSync("rsa", { modulusLength: 2048 });
const stranger = generateKeyPairSync("rsa", { modulusLength: 2048 });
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

/** By hand, since no library makes most of these. */
function signed(claims: Claims | string, header: Claims | string = rs256, key: KeyObject = ours.privateKey): string {
  const content = `${part(header)}.${part(claims)}`;
  return `${content}.${sign("sha256", Buffer.from(content), key).toString("base64url")}`;
}

function hmac(claims: Claims, secret: string): string {
  const content = `${part({ alg: "HS256", typ: "JWT" })}.${part(claims)}`;
  return `${content}.${createHmac("sha256", secret).update(content).digest("base64url")}`;
}

/** All tokens to try; `good` are the claims of a valid token of alice's. */
function tokens(good: Claims & { readonly revision: number }): Readonly<Record<string, string>> {
  const [head = "", body = "", signature = ""] = signed(good).split(".");
  const nowSeconds = Math.floor(Date.now() / 1000);
  const { exp: _exp, ...endless } = good;
  const jwk = stranger.publicKey.export({ format: "jwk" });
  return {
    good: signed(good),
    "with more claims, some of them long": signed({ ...good, more: "x".repeat(4000), admin: true }),
    "not signed": `${part({ alg: "none", typ: "JWT" })}.${body}.`,
    "not signed, in capitals": `${part({ alg: "None" })}.${body}.`,
    "none, with a signature": `${part({ alg: "NONE" })}.${body}.${signature}`,
    "of no method": `${part({ typ: "JWT" })}.${body}.${signature}`,
    "of a method that is a number": `${part({ alg: 256 })}.${body}.${signature}`,
    "the public key as a secret": hmac(good, publicPem),
    "the public key as a secret, without its last newline": hmac(good, publicPem.trimEnd()),
    "the empty secret": hmac(good, ""),
    "of another family, by a stranger": signed(good, { alg: "ES256" }, curve.privateKey),
    "of another padding, by name only": `${part({ alg: "PS256" })}.${body}.${signature}`,
    "by a stranger": signed(good, rs256, stranger.privateKey),
    "by a stranger who brings a key": signed(good, { ...rs256, jwk }, stranger.privateKey),
    "by a stranger who names a file": signed(good, { ...rs256, kid: publicFile }, stranger.privateKey),
    "by a stranger who names a page": signed(good, { ...rs256, jku: "http://127.0.0.1:1/" }, stranger.privateKey),
    "with the claims of another": `${head}.${part({ ...good, username: "root" })}.${signature}`,
    "with another header": `${part({ alg: "RS256", typ: "JWT", kid: "1" })}.${body}.${signature}`,
    "without its signature": `${head}.${body}.`,
    "without its third part": `${head}.${body}`,
    "with a fourth part": `${head}.${body}.${signature}.${signature}`,
    "with half its signature": `${head}.${body}.${signature.slice(0, signature.length / 2)}`,
    "with padding": `${head}.${body}.${signature}==`,
    "over now": signed({ ...good, exp: nowSeconds - 1 }),
    "over since 1970": signed({ ...good, exp: -1 }),
    "over soon": signed({ ...good, exp: "soon" }),
    "over never": signed(endless),
    "good from tomorrow on": signed({ ...good, nbf: nowSeconds + 86_400 }),
    "good from some time on": signed({ ...good, nbf: "x" }),
    "made tomorrow": signed({ ...good, iat: nowSeconds + 86_400 }),
    "of a number": signed({ ...good, username: 7 }),
    "of an object": signed({ ...good, username: { name: "alice" } }),
    "of no name": signed({ ...good, username: "" }),
    "of nobody who exists": signed({ ...good, username: "__proto__" }),
    "for a revision in words": signed({ ...good, revision: String(good.revision) }),
    "for a revision in between": signed({ ...good, revision: good.revision + 0.5 }),
    "for a revision before": signed({ ...good, revision: good.revision - 1 }),
    "for a revision below all": signed({ ...good, revision: -1 }),
    "for no revision": signed({ ...good, revision: null }),
    "with claims that are a list": signed("[]"),
    "with claims that are no JSON": signed('{"username":"alice"'),
    "with a header that is no JSON": signed(good, "RS256"),
    "with what it must understand and nobody does": signed(good, { ...rs256, crit: ["x"], x: 1 }),
    "as a token in a token": signed(signed(good)),
    "ten kilobytes of dots": ".".repeat(10_000),
    "ten kilobytes of letters": "x".repeat(10_000),
  };
}

const old = "INVALID_ARGUMENT etcdserver: revision of auth store is old";
const notGood = "UNAUTHENTICATED etcdserver: invalid auth token";

/** All tokens that are not listed are invalid. */
const outcomes: Readonly<Record<string, string>> = {
  good: "ok",
  "with more claims, some of them long": "ok",
  // The owner of the key may issue tokens that become invalid only with the next change of users and roles.
  "over never": "ok",
  "made tomorrow": "ok",
  "with padding": "ok",
  "of nobody who exists": "PERMISSION_DENIED etcdserver: permission denied",
  "for a revision before": old,
  "for a revision below all": old,
};

const differences35: Readonly<Record<string, string>> = {
  // Its library accepts one spelling of a signature only, and checks this claim, which that of etcd 3.7 does not.
  "with padding": notGood,
  "made tomorrow": notGood,
  // It cuts off fractions, takes a missing name for that of an unknown user, and ignores what RFC 7515 (4.1.11) forbids to ignore.
  "for a revision in between": "ok",
  "of no name": "PERMISSION_DENIED etcdserver: permission denied",
  "with what it must understand and nobody does": "ok",
};

async function judged(client: RawClient): Promise<Readonly<Record<string, string>>> {
  await populate(client);
  const exp = Math.floor(Date.now() / 1000) + 600;
  const rootToken = signed({ username: "root", revision: 1, exp });
  const { authRevision } = await client.authStatus({}, { metadata: { token: rootToken } });
  const all = Object.entries(tokens({ username: "alice", revision: Number(authRevision), exp }));
  const ends = all.map(async ([name, token]) => {
    return [name, await outcomeOf(client.range({ key: bytes("a/") }, { metadata: { token } }))] as const;
  });
  return Object.fromEntries(await Promise.all(ends));
}

describe.each(targets)("a web token [$name]", (target) => {
  it("is judged by its signature, its time and its claims alone", async () => {
    const token = `jwt,pub-key=${publicFile},priv-key=${privateFile},sign-method=RS256,ttl=10m`;
    const server = await target.start({ "bcrypt-cost": "4", "auth-token": token });
    const client = rawClient(server.endpoint);
    try {
      const wanted = { ...outcomes, ...(target.isEtcd35 ? differences35 : {}) };
      const given = await judged(client);
      expect(given).toEqual(Object.fromEntries(Object.keys(given).map((name) => [name, wanted[name] ?? notGood])));
    } finally {
      client.close();
      await server.close();
    }
  });
});
