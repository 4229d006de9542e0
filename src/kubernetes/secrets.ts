/** Keeps a release's Secrets valid: the join token, and the credentials of root and of each declared user. */
import { X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { TrustStatusResponse } from "../../proto/gen/litecd/trust.js";
import { type Credentials, issueOnline } from "../admin/credentials/client-certificates.js";
import { formatBundle, parseBundle } from "../certificates/bundle.js";
import { getLifetime } from "../certificates/lifetime.js";
import { type EtcdClient, isEtcdError } from "../client/index.js";
import { parseToken } from "../server/managed/join-token.js";
import { normalizeSerial } from "../server/managed/trust-document.js";
import type { Data, Stored } from "./api.js";
import type { Pass } from "./release.js";
import { createPassword } from "./users.js";

/** A pass on the leader's pod. */
export interface LeaderPass extends Pass {
  readonly client: EtcdClient;
  readonly trust: TrustStatusResponse;
}

const clockSkewMsMax = 60 * 60_000;

export class Secrets {
  /** The last data for each Secret. If a Secret cannot be written, the next pass must not add another credential to the cluster. */
  readonly #prepared = new Map<string, Data>();
  /** The last password that was checked for each user, with the auth revision. A check costs a bcrypt hash and a log entry. */
  readonly #checked = new Map<string, string>();

  /** Replaces the token if it is missing, or was revoked, as by a CA rotation. */
  async syncToken(pass: LeaderPass): Promise<void> {
    const { api, release, client, trust } = pass;
    const name = release.tokenSecret;
    const stored = await api.get("Secret", name);
    const known = [stored?.data, this.#prepared.get(name)].map((data) => data?.["join-token"]);
    const token =
      [...known, readInitFile(pass, "join-token")].find((text = "") =>
        trust.tokens.some(({ id }) => id === parseToken(text)?.id),
      ) ?? (await client.raw.trust.tokenCreate({ description: `Secret ${name}` })).token;
    await this.#write(pass, name, stored, { "join-token": token });
  }

  /** Replaces the certificate if it is missing, revoked, from a previous CA, or past half of its validity. */
  async syncCredentials(pass: LeaderPass, user: string, name: string): Promise<void> {
    const { api, release, trust } = pass;
    const stored = await api.get("Secret", name);
    const keys = Object.keys(stored?.data ?? {});
    // An operator may create a user's Secret with a password.
    if (!keys.includes("bundle.json") && keys.some((key) => user === "root" || !["username", "password"].includes(key)))
      throw new Error(
        `Secret ${name} has other contents, so it is not overwritten: delete it, or choose another name in the values`,
      );
    // The password goes with a revoked certificate, or a deleted user's password would open a later user of that name.
    const known = [stored?.data, this.#prepared.get(name)].filter(
      (data) => !findRecord(data?.["tls.crt"] ?? "", trust)?.revoked,
    );
    const login = release.hasPasswords && user !== "root" ? await this.#syncPassword(pass, user, known) : {};
    const endpoints = release.hosts.map((host) => `https://${host}:2379`);
    const bundles = known.map(({ "tls.crt": cert = "", "tls.key": key = "" } = {}) =>
      formatBundle({ endpoints, ca: trust.clientCa, cert, key }),
    );
    const { ca, cert, key } =
      [...bundles, readInitFile(pass, "admin.json")].map((text) => parseCurrent(text, user, trust)).find(Boolean) ??
      (await issue(pass, user, name));
    await this.#write(pass, name, stored, {
      ...login,
      endpoints: endpoints.join(),
      "ca.crt": ca,
      "tls.crt": cert,
      "tls.key": key,
      "bundle.json": formatBundle({ endpoints, ca, cert, key }),
    });
  }

  /** The Secret decides: an operator may put a password there. */
  async #syncPassword({ client }: LeaderPass, name: string, known: readonly (Data | undefined)[]): Promise<Data> {
    // `echo` and editors add a line feed.
    const password = known.map((data) => data?.["password"]?.replace(/\r?\n$/, "")).find(Boolean) ?? createPassword();
    const state = `${(await client.auth.status()).revision} ${password}`;
    try {
      if (this.#checked.get(name) !== state) await client.raw.auth.authenticate({ name, password });
    } catch (error) {
      if (!isEtcdError(error, "AuthFailed")) throw error;
      await client.auth.users.changePassword(name, password);
    }
    this.#checked.set(name, state);
    return { username: name, password };
  }

  async #write({ api, release, logger }: Pass, name: string, stored: Stored | undefined, data: Data): Promise<void> {
    this.#prepared.set(name, data);
    if (Object.entries(data).every(([key, value]) => stored?.data[key] === value)) return;
    await api.write({ kind: "Secret", name, labels: release.labels, data }, stored);
    logger.info("wrote a Secret", { name });
  }
}

/** Only the first member has the files of `litecd init`. */
function readInitFile({ dataDir }: Pass, name: string): string {
  return existsSync(join(dataDir, name)) ? readFileSync(join(dataDir, name), "utf8") : "";
}

/** Returns the credentials in a bundle if they are the user's, and need no renewal. */
function parseCurrent(text: string, user: string, trust: TrustStatusResponse): Credentials | undefined {
  let bundle: Credentials;
  try {
    bundle = parseBundle(Buffer.from(text));
  } catch {
    return undefined; // the certificate or its key is missing or damaged
  }
  const certificate = new X509Certificate(bundle.cert);
  const record = findRecord(bundle.cert, trust);
  const { issuedMs, untilMs } = getLifetime(certificate);
  const isFresh = Date.parse(certificate.validFrom) <= Date.now() && Date.now() < (issuedMs + untilMs) / 2;
  return isFresh && record?.user === user && !record.revoked && !record.previousCa ? bundle : undefined;
}

function findRecord(pem: string, trust: TrustStatusResponse): TrustStatusResponse["certificates"][number] | undefined {
  try {
    const wanted = normalizeSerial(new X509Certificate(pem).serialNumber);
    return trust.certificates.find(({ serial }) => serial === wanted);
  } catch {
    return undefined; // the certificate is missing or damaged
  }
}

function issue({ api, client, release }: LeaderPass, user: string, secretName: string): Promise<Credentials> {
  // With a wrong clock, the member would replace a working certificate with one that the other members reject.
  if (Math.abs(api.clockAheadMs) > clockSkewMsMax)
    throw new Error(
      "this node's clock differs from the API server's by more than an hour, so no certificate is issued",
    );
  // 0 selects the default, which root's first certificate has too.
  const ttlSeconds = user === "root" ? 0n : BigInt(release.certificateSeconds);
  return issueOnline(client.raw, { user, ttlSeconds, description: `Secret ${secretName}`.slice(0, 200) }, {});
}
