/**
 * Conformance: every RPC with valid and invalid JWTs, signed here with the server's key and with other keys. The expected outcomes are in
 * `auth-jwt-table.txt`. etcd 3.5 must produce the same table, except for `jwtDifferences35`.
 */
import { createPublicKey, generateKeyPairSync, type KeyObject } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SignJWT, UnsecuredJWT } from "jose";
import { afterAll } from "vitest";
import type { CallExtras } from "../../support/clients/raw-client.js";
import { jwtDifferences35 } from "./auth-differences.js";
import { authTable, populate } from "./auth-fixture.js";

const dir = mkdtempSync(join(tmpdir(), "litecd-jwt-"));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

function pemPair(name: string): { readonly publicFile: string; readonly privateFile: string; readonly key: KeyObject } {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const [publicFile, privateFile] = [join(dir, `${name}.pub`), join(dir, `${name}.key`)];
  writeFileSync(publicFile, publicKey.export({ type: "spki", format: "pem" }));
  writeFileSync(privateFile, privateKey.export({ type: "pkcs1", format: "pem" }));
  return { publicFile, privateFile, key: privateKey };
}

const { publicFile, privateFile, key } = pemPair("server");
const untrustedKey = pemPair("untrusted").key;
interface Signature {
  readonly alg?: string;
  readonly with?: KeyObject;
  readonly expiresIn?: string;
}

interface Claims {
  readonly username?: unknown;
  readonly revision?: unknown;
}

async function signed(claims: Claims, options: Signature = {}): Promise<CallExtras> {
  const { alg = "RS256", with: signer = key, expiresIn = "10m" } = options;
  const token = await new SignJWT({ ...claims }).setProtectedHeader({ alg }).setExpirationTime(expiresIn).sign(signer);
  return { metadata: { token } };
}

/** Returns an algorithm-confusion token, signed with the public key as the HMAC secret. */
async function confused(claims: Claims): Promise<CallExtras> {
  const pem = createPublicKey(key).export({ type: "spki", format: "pem" });
  const token = await new SignJWT({ ...claims })
    .setProtectedHeader({ alg: "HS256" })
    .setExpirationTime("10m")
    .sign(Buffer.from(pem));
  return { metadata: { token } };
}

authTable({
  title: "permissions for each kind of JWT",
  file: "./auth-jwt-table.txt",
  flags: {
    "bcrypt-cost": "4",
    "auth-token": `jwt,pub-key=${publicFile},priv-key=${privateFile},sign-method=RS256,ttl=10m`,
  },
  differences35: jwtDifferences35,
  actors: async (client) => {
    await populate(client);
    const rootToken = await signed({ username: "root", revision: 1 });
    const current = async (): Promise<number> => Number((await client.authStatus({}, rootToken)).authRevision);
    const now = (username: string, options: Signature = {}) => {
      let last: { revision: number; token: CallExtras } | undefined;
      return async () => {
        const revision = await current();
        if (last?.revision !== revision) last = { revision, token: await signed({ username, revision }, options) };
        return last.token;
      };
    };
    const alice = { username: "alice", revision: await current() };
    const unsigned = new UnsecuredJWT({ ...alice }).setExpirationTime("10m").encode();
    return {
      "no permission": now("bob"),
      "read-write": now("alice"),
      root: now("root"),
      "no such user": now("nobody"),
      "old user": await signed({ username: "alice", revision: 2 }),
      "old root": await signed({ username: "root", revision: 2 }),
      "old, no user": await signed({ username: "nobody", revision: 2 }),
      expired: now("alice", { expiresIn: "1 minute ago" }),
      "other method": now("alice", { alg: "RS384" }),
      "other key": now("alice", { with: untrustedKey }),
      "no signature": { metadata: { token: unsigned } },
      "public key": await confused(alice),
      "no name": await signed({ revision: 1_000_000 }),
      "no revision": await signed({ username: "alice" }),
    };
  },
});
