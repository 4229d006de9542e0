/** Reads S3 credentials from a profile in a shared credentials file, and rereads the file so that keys can be rotated. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { errorCode, errorMessage } from "../../../base/error-values.js";
import { systemErrorMessage } from "../../../base/go/system-errors.js";
import { decodeText } from "../../../base/text/text-encoding.js";
import type { StoreOptions } from "../types.js";
import { readVariable } from "../variables.js";
import { type CredentialSource, type Credentials, collectKeys, noCredentials } from "./keys.js";

const rereadMs = 10_000;
const rereadWaitMs = 1000;
const exportAdvice = `for a profile that uses SSO or assumes a role, run: eval "$(aws configure export-credentials --format env)"`;

/** The file or the profile does not exist. */
class MissingProfile extends Error {}

/** Returns undefined if there is no default profile, and no variable names a file or a profile. */
export async function findSharedFile({ env, onStaleCredentials }: StoreOptions): Promise<CredentialSource | undefined> {
  const givenPath = readVariable(env, "AWS_SHARED_CREDENTIALS_FILE");
  const home = readVariable(env, "HOME") ?? readVariable(env, "USERPROFILE");
  const profile = readVariable(env, "AWS_PROFILE");
  const path =
    home === undefined ? givenPath : (givenPath?.replace(/^~(?=\/)/, () => home) ?? join(home, ".aws", "credentials"));
  if (path === undefined && profile === undefined) return undefined;
  if (path === undefined) throw noCredentials("AWS_PROFILE needs HOME or AWS_SHARED_CREDENTIALS_FILE");
  const read = async (): Promise<Credentials> => {
    const bytes = await readFile(path).catch((error: unknown) => {
      const message = `cannot read the S3 credentials file ${path}: ${systemErrorMessage(error)}`;
      throw ["ENOENT", "ENOTDIR"].includes(errorCode(error)) ? new MissingProfile(message) : new Error(message);
    });
    return parseProfile(decodeText(bytes), profile ?? "default", path);
  };
  try {
    const name = `the keys of profile "${profile ?? "default"}" in ${path}`;
    return { name, ...rereading(await read(), read, onStaleCredentials) };
  } catch (error) {
    if (!(error instanceof MissingProfile) || givenPath !== undefined) throw error;
    if (profile === undefined) return undefined;
    throw new Error(`${error.message}; ${exportAdvice}`, { cause: error });
  }
}

/** Keeps the last valid credentials while the file is being replaced or its mount hangs. At most one read is outstanding. */
function rereading(
  first: Credentials,
  read: () => Promise<Credentials>,
  onStale: StoreOptions["onStaleCredentials"],
): Pick<CredentialSource, "get"> {
  let credentials = first;
  let problem: string | undefined;
  let readAt = performance.now();
  let reading: Promise<void> | undefined;
  const reread = async (done: () => void): Promise<void> => {
    const timer = setTimeout(done, rereadWaitMs);
    try {
      credentials = await read();
      if (problem !== undefined) onStale?.(undefined);
      problem = undefined;
    } catch (error) {
      if (errorMessage(error) !== problem)
        onStale?.(`${errorMessage(error)}; the previous keys stay in use, but a restart would fail`);
      problem = errorMessage(error);
    }
    clearTimeout(timer);
    readAt = performance.now();
    reading = undefined;
    done();
  };
  return {
    async get(isSuspect) {
      if (isSuspect || performance.now() - readAt > rereadMs) {
        reading ??= new Promise((resolve) => void reread(resolve));
        await reading;
      }
      return credentials;
    },
  };
}

function parseProfile(text: string, profile: string, path: string): Credentials {
  let values: Map<string, string> | undefined;
  let isInProfile = false;
  for (const raw of text.split(/\r\n|\r|\n/)) {
    const line = raw.replace(/(^|\s)[#;].*/, "").trim();
    const [, section] = /^\[(.*)\]$/.exec(line) ?? [];
    const [, name, value = ""] = /^(\w+)\s*[=:]\s*(.*)$/.exec(line) ?? [];
    if (section !== undefined) isInProfile = section.trim() === profile;
    if (!isInProfile) continue;
    values ??= new Map();
    if (name !== undefined && value !== "") values.set(name.toUpperCase(), value.replace(/^(["'])(.*)\1$/, "$2"));
  }
  const place = `profile "${profile}" in ${path}`;
  if (values === undefined) throw new MissingProfile(`no S3 credentials: there is no ${place}`);
  // The keys in such a profile belong to another identity than the role's.
  if (values.has("ROLE_ARN")) throw noCredentials(`${place} has a role_arn; ${exportAdvice}`);
  return collectKeys(
    (name) => values.get(name),
    (name) => `${name.toLowerCase()} of ${place}`,
  );
}
