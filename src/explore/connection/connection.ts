/** Turns the connection flags (endpoints, TLS, credentials) into client options, and logs in. */

import { configureTextEncoding } from "@bufbuild/protobuf/wire";
import { bytesOf, byteText, milliseconds } from "../../base/go.js";
import { tokenPasswords } from "../../base/token-passwords.js";
import { type ClientOptions, createClient, type EtcdClient, isEtcdError } from "../../client/index.js";
import { errorText } from "../error-text.js";
import { ExitCode, Failure } from "../failure.js";
import { checkCertificateFiles } from "./certificate-files.js";
import { addressOf, discoverEndpoints, namedEndpoints, type Place, usesTls } from "./endpoints.js";
import { tlsOptions } from "./tls-options.js";

/** Everything needed to create clients. */
export interface Connection {
  /** The endpoints as the user wrote them, which is also how they are printed. */
  readonly endpoints: readonly string[];
  readonly options: Omit<ClientOptions, "endpoints">;
  /** Returns an endpoint with the scheme that the client must use. */
  readonly address: (endpoint: string) => string;
}

// etcd and the command line allow arbitrary bytes in names and passwords, but the generated protobuf code treats them as text.
configureTextEncoding({
  encodeUtf8: (text) => Uint8Array.from(bytesOf(text)),
  decodeUtf8: byteText,
  checkUtf8: () => true,
});

/** Callbacks for interacting with the user while connecting. */
export interface Person {
  /** A command that prints the password if the flags give none. Takes precedence over prompting. */
  readonly passwordCommand?: readonly string[] | undefined;
  readonly askPassword: () => Promise<string>;
  readonly tell: (line: string) => Promise<void>;
  /** Reports what the client is waiting for, until the result is disposed of. */
  readonly noteWaiting: (client: EtcdClient) => Disposable;
}

const nobody: Person = {
  askPassword: () => Promise.reject(new Error("cannot prompt for a password in non-interactive mode")),
  tell: () => Promise.resolve(),
  noteWaiting: () => ({ [Symbol.dispose]: () => {} }),
};

/**
 * Reads certificate files, runs DNS discovery and logs in, as the flags require. `given` contains the flags that were set explicitly, even
 * to an empty value. Throws Failure.
 */
export async function openConnection(
  place: Place,
  given: ReadonlyMap<string, unknown>,
  person: Person = nobody,
): Promise<Connection> {
  const discovered = await discoverEndpoints(place, person.tell);
  const named = namedEndpoints(place);
  const endpoints = discovered.length > 0 ? discovered : named;
  checkCertificateFiles(place, given);
  const secure = usesTls(endpoints[0] ?? "", place);
  const address = (endpoint: string): string => addressOf(endpoint, secure);
  const options: Omit<ClientOptions, "endpoints"> = {
    ...(secure ? { tls: tlsOptions(place) } : {}),
    routing: "spread",
    requireLeader: false, // only watches require a leader
    retry: { maxAttempts: Number.POSITIVE_INFINITY }, // retries are bounded by deadlines
    connectTimeoutMs: 3_000,
    keepAlive: {
      timeMs: Math.max(keepAliveMsMin, milliseconds(place["keepalive-time"])),
      timeoutMs: milliseconds(place["keepalive-timeout"]),
    },
    requestBytesMax: limit(place["max-request-bytes"], 2 * megabyte),
    responseBytesMax: limit(place["max-recv-bytes"], 2 ** 31 - 1),
    log: () => {}, // etcdctl prints only results and errors
  };
  const auth =
    endpoints.length === 0 ? undefined : await login(place, { ...options, endpoints: endpoints.map(address) }, person);
  return { endpoints, options: auth === undefined ? options : { ...options, auth }, address };
}

const megabyte = 1024 * 1024;
/** Minimum keepalive interval. Servers close connections that ping more often. */
const keepAliveMsMin = 10_000;

/** A limit of zero or less selects the default, as in etcdctl. */
function limit(bytes: bigint, bytesDefault: number): number {
  return bytes > 0n ? Number(bytes) : bytesDefault;
}

/** The token used when the server has authentication disabled. */
const noToken = "";

/** Returns the token of `--auth-jwt-token`, or logs in with name and password. Throws Failure (2) if the login fails. */
async function login(
  place: Place,
  options: Pick<ClientOptions, "endpoints">,
  person: Person,
): Promise<ClientOptions["auth"]> {
  if (place["auth-jwt-token"] !== "") return { token: place["auth-jwt-token"] };
  if (place.user === "") return undefined;
  const { name, password } = await userAndPassword(place, person);
  // As in etcdctl, skip the login. The server then rejects requests that need a user.
  if (name === "" || password === "") return undefined;
  const authenticate = async (): Promise<string> => {
    await using client = createClient(options);
    using _ = person.noteWaiting(client);
    const timeoutMs = milliseconds(place["dial-timeout"]);
    try {
      return (await client.raw.auth.authenticate({ name, password }, { timeoutMs })).token;
    } catch (error) {
      if (isEtcdError(error, "AuthNotEnabled")) return noToken;
      throw error;
    }
  };
  let firstToken: string | undefined;
  try {
    firstToken = await authenticate();
  } catch (error) {
    throw new Failure(ExitCode.BadConnection, errorText(error), { cause: error });
  }
  // The client requests a token at the start, and again when the token becomes invalid or authentication is enabled.
  const token = async (): Promise<string> => {
    const next = firstToken ?? (await authenticate());
    firstToken = undefined;
    return next;
  };
  tokenPasswords.set(token, { username: name, password });
  return { token };
}

/** Splits `user` at the first colon, unless the password is given separately. */
async function userAndPassword(
  { user, password }: Place,
  { passwordCommand, askPassword }: Person,
): Promise<{ name: string; password: string }> {
  if (password !== "") return { name: user, password };
  if (passwordCommand !== undefined) {
    const { passwordFrom } = await import("./password-command.js");
    return { name: user, password: await passwordFrom(passwordCommand) };
  }
  const colon = user.indexOf(":");
  if (colon === -1) return { name: user, password: await askPassword() };
  return { name: user.slice(0, colon), password: user.slice(colon + 1) };
}
