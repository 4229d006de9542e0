/** The member's side of the join protocol: checks the token, probes the newcomer, and passes the request to the leader's admission logic. */
import { connect, type Socket } from "node:net";
import { WireError } from "../../../proto/status.js";
import { deadline } from "../../base/async/cancellation.js";
import { formatRemoteAddress } from "../../base/net/sockets.js";
import { parseMinor, versionFits } from "../../base/versions.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { parseHostAndPort } from "../../serving/listen/urls.js";
import { RefusalLog } from "../../serving/tls/acceptor.js";
import { parsePeerUrl } from "../peer/client-connection.js";
import { hostNames } from "../peer/host-names.js";
import type { Admissions } from "../replica/membership/admissions.js";
import type { Replica, WaitOptions } from "../replica/types.js";
import { toJsonPeer } from "./files.js";
import { GuessLimit } from "./guess-limit.js";
import {
  ExchangeFailed,
  type JoinRequest,
  type JoinResponse,
  limitLifetime,
  namePattern,
  probeMessage,
  receive,
  send,
} from "./join-protocol.js";
import { matchesDigest } from "./join-token.js";
import type { MemberCertificates } from "./member-certificates.js";
import { hasExpired, type TrustDocument } from "./trust-document.js";
import type { TrustStore } from "./trust-store.js";

export interface JoinEndpointOptions {
  readonly replica: Pick<Replica, "state" | "status">;
  readonly origin: string | undefined;
  readonly store: TrustStore;
  readonly admissions: Pick<Admissions, "admit">;
  readonly certificates: Pick<MemberCertificates, "ca">;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Leaves most of the peer port's connections to the members. */
export const connectionsMax = 64;
export const requestTimeoutMs = 3000;
const probeTimeoutMs = 2000;
const decisionTimeoutMs = 7000;

export class JoinEndpoint {
  readonly #options: JoinEndpointOptions;
  readonly #guesses: GuessLimit;
  readonly #refusals: RefusalLog;
  #connections = 0;

  constructor(options: JoinEndpointOptions) {
    this.#options = options;
    this.#guesses = new GuessLimit(options.clock);
    this.#refusals = new RefusalLog(options.logger);
  }

  /** Takes ownership of the connection. */
  async serve(socket: Socket): Promise<void> {
    if (this.#connections >= connectionsMax) return void socket.destroy();
    this.#connections += 1;
    socket.once("close", () => (this.#connections -= 1));
    const remote = formatRemoteAddress(socket);
    try {
      const cancelTimeout = limitLifetime(socket, requestTimeoutMs);
      send(socket, { ca: this.#options.certificates.ca.current.peer });
      const request = validRequest(await receive(socket));
      cancelTimeout();
      limitLifetime(socket, decisionTimeoutMs + requestTimeoutMs);
      const response = await this.#respond(request, remote);
      if (response.kind === "refused") this.#refusals.warn("refused a request to join", remote, response.reason);
      send(socket, response);
      socket.end();
    } catch (error) {
      socket.destroy();
      if (!(error instanceof ExchangeFailed)) throw error;
      this.#refusals.debug("a request to join was incomplete", remote, error.message);
    }
  }

  async #respond(request: JoinRequest, remote: string): Promise<JoinResponse> {
    const { signal, cancel } = deadline(this.#options.clock, decisionTimeoutMs);
    try {
      return await this.#decide(request, remote, { signal });
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      return noLeader;
    } finally {
      cancel();
    }
  }

  async #decide(request: JoinRequest, remote: string, wait: WaitOptions): Promise<JoinResponse> {
    const { replica, store, admissions, origin, certificates, logger } = this.#options;
    if (replica.status().leader === undefined) return noLeader;
    const refusal = this.#checkToken(request, remote, await store.latest(wait)) ?? this.#checkVersion(request);
    if (refusal !== undefined) return refusal;
    if (replica.status().role !== "leader") return this.#redirect();
    const id = BigInt(`0x${request.memberId}`);
    const unreachable = await probe(request);
    if (unreachable !== undefined) return { kind: "wait", reason: unreachable };
    const result = await admissions.admit({ id, name: request.name, peerUrls: [request.peerUrl] }, wait);
    if (result.kind === "notLeader") return this.#redirect();
    if (replica.state.isRemoved(id)) return { kind: "lapsed" };
    if (result.kind !== "admitted") return result;
    // A CA rotation may have revoked the token in the meantime, and the response would contain the new keys.
    const revoked = this.#checkToken(request, remote, await store.latest(wait));
    if (revoked !== undefined) return revoked;
    logger.info("sent the CAs to a new member", {
      "member-id": id,
      "token-id": request.tokenId,
      "remote-addr": remote,
    });
    const peers = replica.state.members().filter((member) => member.id !== id);
    const clusterId = replica.status().clusterId.toString(16);
    return { kind: "admitted", clusterId, origin, peers: peers.map(toJsonPeer), ca: certificates.ca };
  }

  #checkToken({ tokenId, secret }: JoinRequest, remote: string, { tokens }: TrustDocument): JoinResponse | undefined {
    const address = remote.replace(/:\d+$/, "");
    if (this.#guesses.isBlocked(address))
      return { kind: "wait", reason: "too many wrong tokens came from this address in the last minute" };
    const record = tokens.find(({ id, secretDigest }) => id === tokenId && matchesDigest(secret, secretDigest));
    if (record !== undefined && !hasExpired(record, this.#options.clock.wallMs())) return undefined;
    this.#guesses.countWrongGuess(address);
    const problem = record === undefined ? "is wrong, has expired or was revoked" : "has expired";
    return { kind: "refused", reason: `the join token ${problem}; create a new one with 'litectl token create'` };
  }

  #checkVersion({ memberVersion }: JoinRequest): JoinResponse | undefined {
    const clusterVersion = this.#options.replica.state.clusterVersion() ?? "";
    if (versionFits(memberVersion, clusterVersion)) return undefined;
    const reason = `the cluster's member version is ${clusterVersion}, but this litecd has ${memberVersion}; run the cluster's release`;
    return { kind: "refused", reason };
  }

  #redirect(): JoinResponse {
    const { replica } = this.#options;
    const [peerUrl] = replica.state.members().find(({ id }) => id === replica.status().leader)?.peerUrls ?? [];
    return peerUrl === undefined ? noLeader : { kind: "redirect", peerUrl };
  }
}

const noLeader: JoinResponse = {
  kind: "wait",
  reason: "the cluster has no leader; a majority of its members must be running",
};

const fieldPatterns: Readonly<Record<keyof JoinRequest, RegExp>> = {
  tokenId: /^[\da-f]{8}$/,
  secret: /^[\da-f]{64}$/,
  memberId: /^[1-9a-f][\da-f]{0,15}$/,
  name: namePattern,
  peerUrl: /^https:\/\/[\w.:[\]-]+$/,
  memberVersion: /^[\d.]{1,20}$/,
  nonce: /^[\da-f]{32}$/,
};

/** Throws ExchangeFailed. */
function validRequest(message: unknown): JoinRequest {
  const fields = Object(message) as Readonly<Record<string, unknown>>;
  const invalid = Object.entries(fieldPatterns).find(([name, pattern]) => {
    const value = fields[name];
    return typeof value !== "string" || !pattern.test(value);
  });
  if (invalid !== undefined) throw new ExchangeFailed(`invalid ${invalid[0]}`);
  const request = message as JoinRequest;
  const port = parseHostAndPort(request.peerUrl.slice("https://".length))?.port ?? 0;
  if (port < 1 || port > 65_535 || parseMinor(request.memberVersion) === undefined)
    throw new ExchangeFailed("invalid peer URL or version");
  return request;
}

/**
 * Checks that the newcomer is what responds at its peer URL. Otherwise a wrong `--advertise` would block later joins, or replace a member
 * that is only restarting. Returns the problem, if any.
 */
async function probe({ peerUrl, nonce }: JoinRequest): Promise<string | undefined> {
  const advice = "check --advertise, --peer-port, DNS and firewalls";
  const endpoint = await hostNames.resolve(parsePeerUrl(peerUrl));
  if (typeof endpoint === "string")
    return `the leader cannot connect to this member at ${peerUrl} (${endpoint}); ${advice}`;
  const socket = connect(endpoint.address);
  let isConnected = false;
  socket.once("connect", () => (isConnected = true));
  limitLifetime(socket, probeTimeoutMs);
  send(socket, probeMessage);
  try {
    if ((await receive(socket)) === nonce) return undefined;
  } catch (error) {
    if (!(error instanceof ExchangeFailed)) throw error;
    if (!isConnected) return `the leader cannot connect to this member at ${peerUrl} (${error.message}); ${advice}`;
  } finally {
    socket.destroy();
  }
  return `the leader reached another server at ${peerUrl}, such as a member that is still running; ${advice}`;
}
