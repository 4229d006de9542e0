/** Finds S3 credentials in the environment or in a shared credentials file. No metadata service or STS endpoint is ever contacted. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { errorCode, errorMessage } from "../../base/error-values.js";
import { systemErrorMessage } from "../../base/system-errors.js";
import { decodeText } from "../../base/text-encoding.js";
import type { StoreOptions } from "./types.js";

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | undefined;
}

export interface CredentialSource {
  /** Returns the current credentials. `isSuspect` forces a file to be read again, because the server has rejected them. */
  get(isSuspect: boolean): Promise<Credentials>;
}

const rereadMs = 10_000;
const rereadWaitMs = 1000;
const supported =
  "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put static keys in a shared credentials file " +
  "(AWS_SHARED_CREDENTIALS_FILE, AWS_PROFILE); instance roles, web identity and SSO are not supported";

/** Returns a variable without surrounding white space, such as the line feed in a Kubernetes secret. An empty variable counts as unset. */
export function readVariable(env: StoreOptions["env"], name: string): string | undefined {
  const value = env[name]?.trim();
  return value === "" ? undefined : value;
}

/** As in the AWS CLI, keys in the environment take precedence over AWS_PROFILE. */
export async function findCredentials({ env, onStaleCredentials }: StoreOptions): Promise<CredentialSource> {
  const variable = (name: string): string | undefined => readVariable(env, name);
  if ((variable("AWS_ACCESS_KEY_ID") ?? variable("AWS_SECRET_ACCESS_KEY")) !== undefined) {
    const credentials = collect(variable, (name) => name);
    return { get: () => Promise.resolve(credentials) };
  }
  const givenPath = variable("AWS_SHARED_CREDENTIALS_FILE");
  const home = variable("HOME") ?? variable("USERPROFILE");
  const profile = variable("AWS_PROFILE");
  const path =
    home === undefined ? givenPath : (givenPath?.replace(/^~(?=\/)/, () => home) ?? join(home, ".aws", "credentials"));
  if (path === undefined) throw new Error(`no S3 credentials: ${supported}`);
  const read = async (): Promise<Credentials> => {
    const bytes = await readFile(path).catch((error: unknown) => {
      const isAbsent = (givenPath ?? profile) === undefined && errorCode(error) === "ENOENT";
      if (isAbsent) throw new Error(`no S3 credentials: ${supported}`);
      throw new Error(`cannot read the S3 credentials file ${path}: ${systemErrorMessage(error)}`);
    });
    return parseProfile(decodeText(bytes), profile ?? "default", path);
  };
  return rereading(await read(), read, onStaleCredentials);
}

/** Keeps the last valid credentials while the file is being replaced or its mount hangs. At most one read is outstanding. */
function rereading(
  first: Credentials,
  read: () => Promise<Credentials>,
  onStale: StoreOptions["onStaleCredentials"],
): CredentialSource {
  let credentials = first;
  let problem: string | undefined;
  let readAt = performance.now();
  let reading: Promise<void> | undefined;
  const reread = async (done: () => void): Promise<void> => {
    const timer = setTimeout(done, rereadWaitMs);
    try {
      credentials = await read();
      problem = undefined;
    } catch (error) {
      if (errorMessage(error) !== problem) onStale?.(errorMessage(error));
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
  if (values === undefined) throw new Error(`no S3 credentials: there is no ${place}; ${supported}`);
  // The keys in such a profile belong to another identity than the role's.
  if (values.has("ROLE_ARN")) throw new Error(`no S3 credentials: ${place} assumes a role; ${supported}`);
  return collect(
    (name) => values.get(name),
    (name) => `${name.toLowerCase()} of ${place}`,
  );
}

function collect(find: (name: string) => string | undefined, describe: (name: string) => string): Credentials {
  const optional = (name: string): string | undefined => {
    const value = find(name);
    // An invalid header value would otherwise be quoted in the HTTP client's error.
    if (value === undefined || /^[ -~]+$/.test(value)) return value;
    throw new Error(`invalid S3 credentials: ${describe(name)} contains a control or non-ASCII character`);
  };
  const required = (name: string): string => {
    const value = optional(name);
    if (value === undefined) throw new Error(`no S3 credentials: ${describe(name)} is not set; ${supported}`);
    return value;
  };
  return {
    accessKeyId: required("AWS_ACCESS_KEY_ID"),
    secretAccessKey: required("AWS_SECRET_ACCESS_KEY"),
    sessionToken: optional("AWS_SESSION_TOKEN"),
  };
}
