/** The file in which each member of a cluster created with `litecd init` stores the cluster's CAs and their private keys. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { errorMessage } from "../base/error-values.js";
import { decodeText } from "../base/text/text-encoding.js";
import type { KeyPair } from "./issue.js";

/** One value for the CA of the peer port, and one for the CA of the client port. */
export interface PerCa<Value> {
  readonly peer: Value;
  readonly client: Value;
}

/** The CA certificates that the members use. They are public, and are also part of the replicated state. */
export interface Authorities {
  /** Increases with every change. */
  readonly generation: number;
  readonly current: PerCa<string>;
  /** CAs whose keys the members are fetching, as the first step of a rotation. */
  readonly next?: PerCa<string> | undefined;
  /** CAs that a rotation has replaced, and that are still trusted. */
  readonly previous?: { readonly peer?: PreviousCa | undefined; readonly client: PreviousCa } | undefined;
  /** Since member version 3.9. Present from `litecd init --adopt-ca-cert` until a rotation is finished. */
  readonly adopted?: AdoptedCa | undefined;
}

/** An existing CA, which vouches for the named clients and for the members' serving certificates, but never for peers. */
export interface AdoptedCa {
  readonly cert: string;
  /** The certificates of an intermediate CA's issuers, up to the root. */
  readonly issuers: readonly string[];
  /** The common names that this CA's certificates may have. */
  readonly users: readonly string[];
}

export interface PreviousCa {
  readonly cert: string;
  /** The current CA's certificate, signed by this CA. */
  readonly bridge: string;
}

export interface CaFile extends Authorities {
  /** The private keys of the current, the next and the adopted CAs. */
  readonly keys: readonly string[];
}

const format = "litecd-ca-1";

export function caFilePath(dataDir: string): string {
  return join(dataDir, "pki", "ca.json");
}

/** A user name that has been used before, or may have been. The id is absent until the user is added again. */
export interface Account {
  readonly user: string;
  readonly id?: string;
}

/** The file lists the accounts in JSON, and exists only if there are any. */
export function accountsFilePath(dataDir: string): string {
  return join(dataDir, "pki", "accounts.json");
}

export function readAccounts(path: string): readonly Account[] {
  return existsSync(path) ? (JSON.parse(readFileSync(path, "utf8")) as Account[]) : [];
}

/** Returns the id that a certificate for the user must contain, if any. */
export function findAccountId(accounts: readonly Account[] | undefined, user: string): string | undefined {
  return accounts?.find((account) => account.user === user)?.id;
}

export function formatCaFile({ generation, current, next, previous, adopted, keys }: CaFile): string {
  return `${JSON.stringify({ format, generation, current, next, previous, adopted, keys }, undefined, 2)}\n`;
}

/** Throws the system error if the file cannot be read, and an Error that names the file if it is not a complete CA file. */
export function readCaFile(path: string): CaFile {
  const bytes = readFileSync(path);
  try {
    const file = JSON.parse(decodeText(bytes)) as CaFile & { readonly format?: unknown };
    if (file.format !== format || !Number.isSafeInteger(file.generation))
      throw new Error(`its format is not ${format}`);
    currentCa(file, "peer");
    currentCa(file, "client");
    adoptedCa(file);
    return file;
  } catch (error) {
    // The message of a JSON syntax error can quote the file, which contains private keys.
    const reason = error instanceof SyntaxError ? "it is not valid JSON" : errorMessage(error);
    // oxlint-disable-next-line preserve-caught-error
    throw new Error(`${path} is not a usable litecd CA file: ${reason}`);
  }
}

/** Returns the current CA of a port. Throws if the file lacks its key. */
export function currentCa({ current, keys }: CaFile, side: keyof PerCa<string>): KeyPair {
  const key = findKey(current[side], keys);
  if (key === undefined) throw new Error(`the key of the ${side} CA is missing`);
  return { cert: current[side], key };
}

/** Returns the adopted CA, if there is one. Throws if the file lacks its key. */
export function adoptedCa({ adopted, keys }: CaFile): KeyPair | undefined {
  if (adopted === undefined) return undefined;
  const key = findKey(adopted.cert, keys);
  if (key === undefined) throw new Error("the key of the adopted CA is missing");
  return { cert: adopted.cert, key };
}

/** Returns the private key that belongs to a certificate. */
export function findKey(cert: string, keys: readonly string[]): string | undefined {
  const certificate = new X509Certificate(cert);
  return keys.find((key) => certificate.checkPrivateKey(createPrivateKey(key)));
}
