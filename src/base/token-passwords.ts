/**
 * Records the username and password behind a token callback. litectl, for example, configures its client with a token callback. The client
 * needs the password when it must log in at one specific endpoint.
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
