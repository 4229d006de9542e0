/** The newcomer's side of the join protocol: one request to one member. */
import { X509Certificate } from "node:crypto";
import { connect as connectTcp, isIP } from "node:net";
import { connect, type TLSSocket } from "node:tls";
import { onAbort, unlessAborted } from "../../base/async/abort.js";
import { keyDigest } from "../../certificates/issue.js";
import { manualVerification } from "../../certificates/verification.js";
import { parsePeerUrl } from "../peer/client-connection.js";
import { hostNames } from "../peer/host-names.js";
import {
  ExchangeFailed,
  type Greeting,
  type JoinRequest,
  type JoinResponse,
  joinProtocol,
  limitLifetime,
  receive,
  send,
} from "./join-protocol.js";

export type RequestOutcome =
  | JoinResponse
  | { readonly kind: "unreachable"; readonly reason: string }
  /** The server does not have a certificate from the token's CA. It was not sent the secret. */
  | { readonly kind: "otherCa" };

export interface RequestOptions {
  readonly request: JoinRequest;
  readonly caDigest: string;
  readonly signal: AbortSignal;
}

const connectTimeoutMs = 3000;
const responseTimeoutMs = 10_000;

export async function requestJoin(
  peerUrl: string,
  { request, caDigest, signal }: RequestOptions,
): Promise<RequestOutcome> {
  const endpoint = await unlessAborted(hostNames.resolve(parsePeerUrl(peerUrl)), signal);
  if (typeof endpoint === "string") return { kind: "unreachable", reason: endpoint };
  const { address, name } = endpoint;
  const plain = connectTcp(address);
  const socket = connect({
    ...manualVerification,
    socket: plain,
    ALPNProtocols: [joinProtocol],
    ...(isIP(name) === 0 ? { servername: name } : {}),
  });
  let isConnected = false;
  plain.once("connect", () => (isConnected = true)).on("error", (error) => socket.destroy(error));
  const stopListening = onAbort(signal, () => socket.destroy());
  let cancelTimeout = limitLifetime(socket, connectTimeoutMs);
  let advice = "; check that this is the peer port of a member that was started with litecd init or litecd join";
  try {
    const greeting = await receive(socket);
    if (!hasCertificateFrom(socket, greeting, caDigest)) return { kind: "otherCa" };
    advice = "";
    cancelTimeout();
    cancelTimeout = limitLifetime(socket, responseTimeoutMs);
    send(socket, request);
    return (await receive(socket)) as JoinResponse;
  } catch (error) {
    if (!(error instanceof ExchangeFailed)) throw error;
    return { kind: "unreachable", reason: error.message + (isConnected ? advice : "") };
  } finally {
    cancelTimeout();
    stopListening();
    socket.destroy();
    plain.destroy();
  }
}

/**
 * Whether the token's CA signed the server's certificate. Only members have such certificates, so the host name is not checked, and the
 * address may be a load balancer's. Validity is not checked either: a wrong clock would fail the join without adding any protection.
 */
function hasCertificateFrom(socket: TLSSocket, greeting: unknown, caDigest: string): boolean {
  try {
    const ca = new X509Certificate((greeting as Greeting).ca);
    return keyDigest(ca.toString()) === caDigest && socket.getPeerX509Certificate()?.verify(ca.publicKey) === true;
  } catch {
    return false; // the greeting contains no certificate
  }
}
