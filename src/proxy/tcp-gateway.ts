/** `litecd gateway`: a TCP proxy that forwards each connection to a member byte for byte, without terminating TLS. */
import { randomInt } from "node:crypto";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import { formatDuration, goQuote, milliseconds } from "../base/go/go-formats.js";
import type { HostPort } from "../base/net/dns-lookup.js";
import { parseEndpoint, withoutSecrets } from "../client/transport/endpoint-urls.js";
import type { Logger } from "../runtime/logger.js";
import { isWildcard, listenAt } from "../serving/listen/multiplexed-port.js";
import {
  addressText,
  listenFailure,
  parseAddress,
  readNamedFile,
  resolveTargets,
  type Target,
  verifyMemberCertificate,
} from "./addresses.js";
import { type GatewayValues, StartRefused } from "./flags.js";
import { LoopDetector } from "./tcp-gateway-loop-detection.js";

export interface Running {
  /** `host:port`, with the actual port if port 0 was requested. */
  readonly address: string;
  close(): Promise<void>;
}

export interface Remote extends Target {
  readonly address: HostPort;
  /** The endpoint is skipped until this time. */
  deadUntilMs: number;
}

const connectMsMax = 5_000;
/**
 * Minimum time to skip an endpoint that leads back to this gateway, even if `--retry-delay` is shorter. The pause gives the looping
 * connections time to close.
 */
const loopPauseMsMin = 5_000;
/**
 * How long open connections keep working after SIGTERM. The gateway does not half-close them during this time, for two reasons. Members
 * drop pending responses on a half-closed connection. HTTP/2 also needs window updates from the client to finish a large response.
 */
const drainMs = 2_000;
/** TCP keepalive detects a peer that disappeared without closing the connection. */
const keepAlive = { keepAlive: true, keepAliveInitialDelay: 30_000, noDelay: true, allowHalfOpen: true };

/** Starts the TCP gateway. Rejects with StartRefused if the configuration is invalid or the port cannot be opened. */
export async function startGateway(values: GatewayValues, logger: Logger): Promise<Running> {
  const listen = parseAddress(values["listen-addr"]);
  if (listen === undefined)
    throw new StartRefused(`failed to validate listen address: ${withoutSecrets(values["listen-addr"])}`);
  const remotes = await filterTrusted((await resolveTargets(values, logger)).map(toRemote), values, logger);
  await refuseLoop(listen, remotes);
  const gateway = new Gateway(remotes, values["retry-delay"], logger);
  const server = createServer({ ...keepAlive, pauseOnConnect: true }, (client) => void gateway.serve(client));
  await listenAt(server, listen).catch((error: unknown) => {
    throw listenFailure(values["listen-addr"], error);
  });
  server.on("error", (error) => logger.warn("failed to accept a connection", { error: error.message }));
  const address = addressText({ ...listen, port: (server.address() as AddressInfo).port });
  logger.info("ready to proxy client requests", {
    endpoints: remotes.map((remote) => addressText(remote.address)),
    address,
  });
  return {
    address,
    close: async () => {
      const closed = new Promise((resolve) => server.close(resolve));
      const cut = setTimeout(() => gateway.cut(), drainMs);
      await closed;
      clearTimeout(cut);
    },
  };
}

function toRemote(target: Target): Remote {
  const written = target.endpoint.replace(/^https?:\/\//, "").replace(/\/$/, "");
  const address = parseAddress(written) && parseAddress(parseEndpoint(target.endpoint, false).target);
  if (address === undefined)
    throw new StartRefused(`error parsing endpoint ${goQuote(target.endpoint)}: expected host:port`);
  return { ...target, address, deadUntilMs: 0 };
}

async function filterTrusted(
  remotes: readonly Remote[],
  values: GatewayValues,
  logger: Logger,
): Promise<readonly Remote[]> {
  const { "discovery-srv": domain, "trusted-ca-file": caFile } = values;
  if (domain === "" || values["insecure-discovery"]) return remotes;
  const ca = caFile === "" ? undefined : readNamedFile(caFile);
  const problems = await Promise.all(remotes.map(({ address }) => verifyMemberCertificate(address, domain, ca)));
  const verified = remotes.filter(({ endpoint }, at) => {
    const error = problems[at];
    if (error !== undefined) logger.warn("failed to validate discovered endpoints", { endpoint, error });
    return error === undefined;
  });
  if (verified.length > 0) return verified;
  throw new StartRefused(
    `no endpoints found: no member has a certificate for ${domain} that is trusted by --trusted-ca-file`,
  );
}

/**
 * Rejects an endpoint that is the gateway's own address. The gateway would otherwise connect to itself until it ran out of file
 * descriptors.
 */
async function refuseLoop(listen: HostPort, remotes: readonly Remote[]): Promise<void> {
  const listensOnAllInterfaces = isWildcard(listen.host);
  const localIps = Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address));
  const own = listensOnAllInterfaces ? [...localIps, "0.0.0.0", "::"] : await resolveIps(listen.host);
  for (const { address } of remotes.filter((remote) => remote.address.port === listen.port)) {
    const ip = (await resolveIps(address.host)).find((each) => own.includes(each));
    if (ip === undefined) continue;
    const resolution = `${addressText(address)}->${addressText({ ...address, host: ip })}`;
    throw new StartRefused(
      `SRV or endpoint (${resolution}) should not resolve to the gateway listen addr (${addressText(listen)})`,
    );
  }
}

/**
 * Resolves a host name. A failed lookup returns an empty list instead of throwing, because the name may resolve later. If the name still
 * fails, the error is logged when the gateway tries to connect.
 */
async function resolveIps(host: string): Promise<readonly string[]> {
  return (await lookup(host, { all: true }).catch(() => [])).map(({ address }) => address);
}

/**
 * Selects an endpoint as in RFC 2782: lowest priority first, then by weight, or round-robin if all weights are 0. Endpoints marked dead are
 * skipped, unless all endpoints are dead. The gateway can then use a recovered cluster without waiting for `--retry-delay`.
 */
export function pick(
  remotes: readonly Remote[],
  roundRobinIndex: number,
  randomBelow: (bound: number) => number = randomInt,
): Remote | undefined {
  const nowMs = performance.now();
  const alive = remotes.filter(({ deadUntilMs }) => deadUntilMs <= nowMs);
  const candidates = alive.length > 0 ? alive : remotes;
  const lowest = Math.min(...candidates.map(({ priority }) => priority));
  const first = candidates.filter(({ priority }) => priority === lowest);
  const total = first.reduce((sum, { weight }) => sum + weight, 0);
  if (total === 0) return first[roundRobinIndex % first.length];
  let left = randomBelow(total);
  return first.find(({ weight }) => (left -= weight) < 0);
}

class Gateway {
  private readonly remotes: readonly Remote[];
  private readonly retryDelay: bigint;
  private readonly logger: Logger;
  private readonly clients = new Set<Socket>();
  private readonly loopDetectors: ReadonlyMap<Remote, LoopDetector>;
  /** Endpoints that lead back to this gateway. Each is skipped until the given time, even if no other endpoint is available. */
  private readonly loopingUntilMs = new Map<Remote, number>();
  private roundRobinIndex = 0;

  constructor(remotes: readonly Remote[], retryDelay: bigint, logger: Logger) {
    this.remotes = remotes;
    this.retryDelay = retryDelay;
    this.logger = logger;
    this.loopDetectors = new Map(remotes.map((remote) => [remote, new LoopDetector(remote.address)]));
  }

  async serve(client: Socket): Promise<void> {
    this.clients.add(client);
    client.on("error", ({ message }) => this.logger.debug("client connection failed", { error: message }));
    client.once("close", () => this.clients.delete(client));
    const dialed = await this.dial(client);
    if (dialed === undefined || client.destroyed) {
      dialed?.member.destroy();
      return void client.destroy();
    }
    const { member, remote } = dialed;
    this.loopDetectors.get(remote)?.track(member);
    client.once("data", (bytes: Buffer) => this.detectLoop(client, bytes));
    pipeSocket(client, member);
    pipeSocket(member, client);
  }

  cut(): void {
    for (const client of this.clients) client.destroy();
  }

  private detectLoop(client: Socket, firstBytes: Buffer): void {
    const [remote] = [...this.loopDetectors].find(([, detector]) => detector.isProbe(firstBytes)) ?? [];
    if (remote === undefined) return;
    client.destroy();
    if (this.isLooping(remote)) return;
    this.loopingUntilMs.set(remote, performance.now() + Math.max(milliseconds(this.retryDelay), loopPauseMsMin));
    this.logger.warn("endpoint leads back to this gateway and is not used", { address: addressText(remote.address) });
  }

  private isLooping(remote: Remote): boolean {
    return (this.loopingUntilMs.get(remote) ?? 0) > performance.now();
  }

  /** Connects to a member, trying each endpoint at most once. */
  private async dial(client: Socket): Promise<{ readonly member: Socket; readonly remote: Remote } | undefined> {
    const roundRobinIndex = this.roundRobinIndex++;
    for (let left = this.remotes.filter((remote) => !this.isLooping(remote)); !client.destroyed; ) {
      const remote = pick(left, roundRobinIndex);
      if (remote === undefined) break;
      left = left.filter((other) => other !== remote);
      const member = connect({ ...remote.address, ...keepAlive });
      member.on("error", ({ message }) => this.logger.debug("member connection failed", { error: message }));
      try {
        await once(member, "connect", { signal: AbortSignal.timeout(connectMsMax) });
        if (remote.deadUntilMs !== 0) this.logger.info("activated", { address: addressText(remote.address) });
        remote.deadUntilMs = 0;
        return { member, remote };
      } catch (error) {
        member.destroy();
        this.deactivate(remote, error as NodeJS.ErrnoException);
      }
    }
    return undefined;
  }

  private deactivate(remote: Remote, { name, code, message }: NodeJS.ErrnoException): void {
    // Do not mark the member as dead if the gateway itself has run out of file descriptors.
    if (code === "EMFILE" || remote.deadUntilMs > performance.now()) return;
    remote.deadUntilMs = performance.now() + milliseconds(this.retryDelay);
    this.logger.warn("deactivated endpoint", {
      address: addressText(remote.address),
      interval: formatDuration(this.retryDelay),
      error: name === "AbortError" ? "timed out" : message,
    });
  }
}

/** Pipes `from` to `to`. When `from` closes, `to` has `drainMs` to flush the remaining data. */
function pipeSocket(from: Socket, to: Socket): void {
  from.pipe(to);
  from.once("close", () => {
    to.end(() => to.destroy());
    setTimeout(() => to.destroy(), drainMs).unref();
  });
}
