/** From the flags that say where a cluster is, and who asks, to the options of a client, with its login. */

import { configureTextEncoding } from "@bufbuild/protobuf/wire";
import { bytesOf, byteText, milliseconds } from "../../base/go.js";
import { tokenPasswords } from "../../base/token-passwords.js";
import { type ClientOptions, createClient, type EtcdClient, isEtcdError } from "../../client/index.js";
import { errorText } from "../error-text.js";
import { ExitCode, Failure } from "../failure.js";
import { checkCertificateFiles } from "./certificate-files.js";
import { addressOf, discoverEndpoints, namedEndpoints, type Place, usesTls } from "./endpoints.js";
import { tlsOptions } from "./tls-options.js";

/** What clients are made of. */
export interface Connection {
  /** As they were written; outputs keep the spelling. */
  readonly endpoints: readonly string[];
  readonly options: Omit<ClientOptions, "endpoints">;
  /** An endpoint with the scheme that the client is to use. */
  readonly address: (endpoint: string) => string;
}

// Names and passwords may be any bytes to etcd and on the command line, but are text to the generated code of the protocol.
configureTextEncoding({
  encodeUtf8: (text) => Uint8Array.from(bytesOf(text)),
  decodeUtf8: byteText,
  checkUtf8: () => true,
});

/** Who is there while a connection is made. */
export interface Person {
  /** Prints the password that the flags lack, and goes before a question. */
  readonly passwordCommand?: readonly string[] | undefined;
  readonly askPassword: () => Promise<string>;
  readonly tell: (line: string) => Promise<void>;
  /** Tells what a client waits for, until it is disposed of. */
  readonly noteWaiting: (client: EtcdClient) => Disposable;
}

const nobody: Person = {
  askPassword: () => Promise.reject(new Error("nobody is there to type a password")),
  tell: () => Promise.resolve(),
  noteWaiting: () => ({ [Symbol.dispose]: () => {} }),
};

/**
 * Reads files, asks DNS and logs in as the flags demand. `given` has the flags that somebody has set, if only to nothing.
 * Throws Failure.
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
    requireLeader: false, // only a watch asks for a leader
    retry: { maxAttempts: Number.POSITIVE_INFINITY }, // deadlines decide
    connectTimeoutMs: 3_000,
    keepAlive: {
      timeMs: Math.max(keepAliveMsMin, milliseconds(place["keepalive-time"])),
      timeoutMs: milliseconds(place["keepalive-timeout"]),
    },
    requestBytesMax: limit(place["max-request-bytes"], 2 * megabyte),
    responseBytesMax: limit(place["max-recv-bytes"], 2 ** 31 - 1),
    log: () => {}, // etcdctl prints answers and errors, and nothing else
  };
  const auth =
    endpoints.length === 0 ? undefined : await login(place, { ...options, endpoints: endpoints.map(address) }, person);
  return { endpoints, options: auth === undefined ? options : { ...options, auth }, address };
}

const megabyte = 1024 * 1024;
/** Servers close connections with more frequent pings. */
const keepAliveMsMin = 10_000;

/** A limit that is not above zero asks for the default, as in etcdctl. */
function limit(bytes: bigint, bytesDefault: number): number {
  return bytes > 0n ? Number(bytes) : bytesDefault;
}

/** For a server without authentication. */
const noToken = "";

/** The token of `--auth-jwt-token`, or one from a login with name and password. Throws Failure (2) if the login fails. */
async function login(
  place: Place,
  options: Pick<ClientOptions, "endpoints">,
  person: Person,
): Promise<ClientOptions["auth"]> {
  if (place["auth-jwt-token"] !== "") return { token: place["auth-jwt-token"] };
  if (place.user === "") return undefined;
  const { name, password } = await userAndPassword(place, person);
  // As in etcdctl: without a login, the server refuses what needs a user.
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
  // The client asks for a token at first, and again when the server has forgotten it or turns authentication on.
  const token = async (): Promise<string> => {
    const next = firstToken ?? (await authenticate());
    firstToken = undefined;
    return next;
  };
  tokenPasswords.set(token, { username: name, password });
  return { token };
}

/** The name ends at the first colon, unless there is a password of its own. */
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
