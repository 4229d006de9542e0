/**
 * Maps token callbacks to their credentials, so that a client configured with a callback, such as litectl's, can still log in at a specific
 * endpoint.
 */

interface Login {
  readonly username: string;
  readonly password: string;
}

/** The username and password with which each token callback logs in. */
export const tokenPasswords: WeakMap<object, Login> = new WeakMap();

/** Returns the credentials behind a token callback, or undefined if they are unknown. */
export function loginForToken(token: string | object): Login | undefined {
  return typeof token === "string" ? undefined : tokenPasswords.get(token);
}
