/** Lets the client log in at a particular endpoint although it was given a function for tokens, as litectl's client is. */

interface Login {
  readonly username: string;
  readonly password: string;
}

/** The name and password with which a token function logs in. */
export const tokenPasswords: WeakMap<object, Login> = new WeakMap();

/** Undefined if the token does not come from a known password. */
export function loginBehind(token: string | object): Login | undefined {
  return typeof token === "string" ? undefined : tokenPasswords.get(token);
}
