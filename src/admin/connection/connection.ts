/** Turns the connection flags (endpoints, TLS, credentials) into client options, and logs in. */

import { configureTextEncoding } from "@bufbuild/protobuf/wire";
import { byteText, byteTextToBytes, milliseconds } from "../../base/go/go-formats.js";
import { tokenPasswords } from "../../base/token-passwords.js";
import { type ClientOptions, createClient, type EtcdClient, isEtcdError } from "../../client/index.js";
import { splitEndpoints } from "../../client/transport/endpoint-urls.js";
import { errorText, markDialError } from "../error-text.js";
import type { HttpTarget } from "../members/http-pages.js";
import { OperationError } from "../operation-error.js";
import { checkCertificateFiles } from "./certificate-files.js";
import { type ConnectionFlags, discoverEndpoints, usesTls, withScheme } from "./endpoints.js";
import { tlsOptions } from "./tls-options.js";

/** Everything needed to create clients. */
export interface Connection {
  /** The endpoints as the user wrote them. Commands print endpoints in this form. */
  readonly endpoints: readonly string[];
  readonly options: Omit<ClientOptions, "endpoints">;
  /** Returns an endpoint with the scheme that the client must use. */
  readonly address: (endpoint: string) => string;
}

// etcd and the command line allow arbitrary bytes in names and passwords, but the generated protobuf code expects valid UTF-8. Replace its
// text encoding with one that preserves every byte.
configureTextEncoding({
  encodeUtf8: (text) => Uint8Array.from(byteTextToBytes(text)),
  decodeUtf8: byteText,
  checkUtf8: () => true,
});

/** Callbacks for interacting with the user while connecting. */
export interface UserInteraction {
  /** A command that prints the password. If the flags give no password, this command is run instead of prompting the user. */
  readonly passwordCommand?: readonly string[] | undefined;
  readonly askPassword: () => Promise<string>;
  readonly notify: (line: string) => Promise<void>;
  /** Starts showing the user what the client is waiting for. Dispose of the result to stop the display. */
  readonly noteWaiting: (client: EtcdClient) => Disposable;
}

const nonInteractive: UserInteraction = {
  askPassword: () => Promise.reject(new Error("cannot prompt for a password in non-interactive mode")),
  notify: () => Promise.resolve(),
  noteWaiting: () => ({ [Symbol.dispose]: () => {} }),
};

/**
 * Reads certificate files, runs DNS discovery and logs in, as the flags require. `given` contains the flags that were set explicitly, even
 * to an empty value. Throws OperationError.
 */
export async function openConnection(
  flags: ConnectionFlags,
  given: ReadonlyMap<string, unknown>,
  interaction: UserInteraction = nonInteractive,
  program = "litectl",
): Promise<Connection> {
  const discovered = await discoverEndpoints(flags, interaction.notify);
  const endpoints = discovered.length > 0 ? discovered : splitEndpoints(flags.endpoints);
  checkCertificateFiles(flags, given);
  const secure = usesTls(endpoints[0] ?? "", flags);
  const address = (endpoint: string): string => withScheme(endpoint, secure);
  const options: Omit<ClientOptions, "endpoints"> = {
    ...(secure ? { tls: tlsOptions(flags) } : {}),
    name: process.env["LITECTL_CLIENT_NAME"] || program,
    routing: "spread",
    requireLeader: false, // only watches require a leader
    retry: { maxAttempts: Number.POSITIVE_INFINITY }, // retries are bounded by deadlines
    connectTimeoutMs: 3_000,
    keepAlive: {
      timeMs: Math.max(keepAliveMsMin, milliseconds(flags["keepalive-time"])),
      timeoutMs: milliseconds(flags["keepalive-timeout"]),
    },
    requestBytesMax: limit(flags["max-request-bytes"], 2 * megabyte),
    responseBytesMax: limit(flags["max-recv-bytes"], 2 ** 31 - 1),
    log: () => {}, // etcdctl prints only results and errors
  };
  const auth =
    endpoints.length === 0
      ? undefined
      : await login(flags, { ...options, endpoints: endpoints.map(address) }, interaction);
  return { endpoints, options: auth === undefined ? options : { ...options, auth }, address };
}

/** Creates a client for all endpoints of a connection. It stays with its cluster through a move. The caller must close the client. */
export function createClientFor({ endpoints, options, address }: Connection): EtcdClient {
  return createClient({ ...options, followMoves: false, endpoints: endpoints.map(address) });
}

/** Returns the HTTP URL and TLS options of an endpoint. */
export function httpTarget({ options, address }: Connection, endpoint: string): HttpTarget {
  return { url: address(endpoint), tls: options.tls ?? {} };
}

const megabyte = 1024 * 1024;
/** Minimum keepalive interval. Servers close connections that ping more often. */
const keepAliveMsMin = 10_000;

/** A limit of zero or less selects the default, as in etcdctl. */
function limit(bytes: bigint, bytesDefault: number): number {
  return bytes > 0n ? Number(bytes) : bytesDefault;
}

/** Placeholder token for a server that has authentication disabled. */
const noToken = "";

/** Returns the token of `--auth-jwt-token`, or logs in with name and password. Throws OperationError if the login fails. */
async function login(
  flags: ConnectionFlags,
  options: Pick<ClientOptions, "endpoints">,
  interaction: UserInteraction,
): Promise<ClientOptions["auth"]> {
  if (flags["auth-jwt-token"] !== "") return { token: flags["auth-jwt-token"] };
  if (flags.user === "") return undefined;
  const { name, password } = await userAndPassword(flags, interaction);
  // etcdctl skips the login if the name or the password is empty. The server then rejects requests that need a user.
  if (name === "" || password === "") return undefined;
  const authenticate = async (): Promise<string> => {
    await using client = createClient(options);
    using _ = interaction.noteWaiting(client);
    const timeoutMs = milliseconds(flags["dial-timeout"]);
    try {
      // A member that is cut off from its peers would hold the login until the deadline.
      const call = { timeoutMs, requireLeader: options.endpoints.length > 1 };
      return (await client.raw.auth.authenticate({ name, password }, call)).token;
    } catch (error) {
      if (isEtcdError(error, "AuthNotEnabled")) return noToken;
      throw markDialError(error);
    }
  };
  let firstToken: string | undefined;
  try {
    firstToken = await authenticate();
  } catch (error) {
    throw new OperationError("connection", errorText(error), { cause: error });
  }
  // The client calls `token` before its first request, and again if the token becomes invalid or authentication is enabled later.
  const token = async (): Promise<string> => {
    const next = firstToken ?? (await authenticate());
    firstToken = undefined;
    return next;
  };
  tokenPasswords.set(token, { username: name, password });
  return { token };
}

/**
 * Returns the user name and password. The password comes from `--password`, the password command, `--user name:password` or a prompt, in
 * that order.
 */
async function userAndPassword(
  { user, password }: ConnectionFlags,
  { passwordCommand, askPassword }: UserInteraction,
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
