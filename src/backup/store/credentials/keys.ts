/** The keys that sign S3 requests, and the interface of their sources. */

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | undefined;
}

export interface CredentialSource {
  /** Names the credentials in a message, as in "the keys of ...". */
  readonly name: string;
  /** Why the last renewal failed, if it did. */
  readonly renewalFailure?: Error | undefined;
  /**
   * Returns the current credentials. `isSuspect` asks for newer ones, because the server has rejected a request. Rejects with an
   * AttemptError or the signal's reason.
   */
  get(isSuspect: boolean, signal: AbortSignal): Promise<Credentials>;
  /** Cancels a request for credentials that is in flight. */
  close?(): void;
}

export function noCredentials(reason?: string): Error {
  const advice =
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, put keys in a shared credentials file (AWS_SHARED_CREDENTIALS_FILE, AWS_PROFILE), " +
    "or use an IAM role; for that of an EC2 instance, set AWS_EC2_METADATA_SERVICE_ENDPOINT=http://169.254.169.254";
  return new Error(`no S3 credentials: ${reason ?? advice}`);
}

/** Check every secret with this, because the HTTP client quotes an invalid header value in its error. */
export function isHeaderValue(value: unknown): value is string {
  return typeof value === "string" && /^[ -~]+$/.test(value);
}

/** `find` and `describe` take the name of a variable, such as AWS_ACCESS_KEY_ID. */
export function collectKeys(
  find: (name: string) => string | undefined,
  describe: (name: string) => string,
): Credentials {
  const optional = (name: string): string | undefined => {
    const value = find(name);
    if (value === undefined || isHeaderValue(value)) return value;
    throw new Error(`invalid S3 credentials: ${describe(name)} contains a control or non-ASCII character`);
  };
  const required = (name: string): string => {
    const value = optional(name);
    if (value === undefined) throw noCredentials(`${describe(name)} is not set`);
    return value;
  };
  return {
    accessKeyId: required("AWS_ACCESS_KEY_ID"),
    secretAccessKey: required("AWS_SECRET_ACCESS_KEY"),
    sessionToken: optional("AWS_SESSION_TOKEN"),
  };
}
