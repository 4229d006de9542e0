/** Runs one or three members in this process, in a temporary directory that is deleted on close. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { isError } from "../../base/error-values.js";
import { createCa, createPair, type KeyPair, type Validity } from "../../certificates/issue.js";
import { type EtcdClient, isEtcdError } from "../../client/index.js";
import { type Logger, silentLogger } from "../../runtime/logger.js";
import type { KeyPairFiles } from "../../serving/tls/config.js";
import type { InitialMember, ServerConfig } from "../config/config.js";
import { defaultConfig } from "../config/parse.js";
import { choosePorts } from "../dev/layout.js";
import type { LeaseControl } from "../replica/leases/lease-control.js";
import { type RunningServer, startServerWith } from "../server.js";
import { LeaseTime, type TimedMember } from "./advance-time.js";
import { type MemberProxy, ProxyFaults } from "./proxy.js";
import type { TestCertificates, TestMember, TestServerOptions } from "./types.js";

export interface LocalServer {
  readonly members: readonly LocalMember[];
  readonly certificates: ServerCertificates | undefined;
  readonly faults: ProxyFaults | undefined;
  readonly time: LeaseTime;
  close(): Promise<void>;
}

/**
 * Maximum number of attempts to start the members. Another test may take a chosen port before a member binds it, so each attempt chooses
 * new ports.
 */
const attemptsMax = 5;

/** Starts the members and resolves when they are ready. */
export async function startLocalServer(options: TestServerOptions): Promise<LocalServer> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await startOnce(options);
    } catch (error) {
      if (attempt === attemptsMax || !isPortInUse(error)) throw error;
    }
  }
}

function isPortInUse(error: unknown): boolean {
  return isError(error) && (/EADDRINUSE/.test(error.message) || isPortInUse(error.cause));
}

async function startOnce(options: TestServerOptions): Promise<LocalServer> {
  const directory = await mkdtemp(join(tmpdir(), "litecd-test-"));
  const faults = options.faults === true ? await ProxyFaults.open(options.members ?? 1) : undefined;
  const members: LocalMember[] = [];
  const close = async (): Promise<void> => {
    await faults?.close();
    try {
      await Promise.all(members.map((member) => member.stop()));
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  };
  try {
    const { tls = false } = options;
    const certificates = tls === false ? undefined : await makeCertificates(directory);
    const configs = await buildConfigs(options, { directory, certificates, faults });
    const logger = options.logger ?? silentLogger;
    members.push(...configs.map((config, at) => new LocalMember({ config, logger, proxy: faults?.proxy(at) })));
    await Promise.all(members.map((member) => member.start()));
    return {
      members,
      certificates,
      faults,
      time: new LeaseTime(members.map((member) => LocalMember.internals(member))),
      close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}

interface ServerSetup extends Pick<LocalServer, "certificates" | "faults"> {
  readonly directory: string;
}

async function buildConfigs(options: TestServerOptions, setup: ServerSetup): Promise<ServerConfig[]> {
  const { members: count = 1 } = options;
  const peers = await choosePeers(count);
  return peers.map((peer, at) => {
    const scheme = setup.certificates === undefined ? "http" : "https";
    const proxied = setup.faults?.proxy(at).endpoint.replace("http:", `${scheme}:`);
    return {
      ...defaultConfig(),
      name: peer.name,
      dataDir: join(setup.directory, peer.name),
      unsafeNoFsync: true,
      listenPeerUrls: count === 1 ? ["http://127.0.0.1:0"] : peer.peerUrls,
      initialAdvertisePeerUrls: peer.peerUrls,
      initialCluster: peers,
      listenClientUrls: [`${scheme}://127.0.0.1:0`],
      advertiseClientUrls: [proxied ?? `${scheme}://127.0.0.1:0`],
      // Test passwords are not secret, so use the cheapest hash.
      bcryptCost: 4,
      ...tlsSettings(options, setup.certificates),
      ...options.config,
    };
  });
}

/** Chooses the peer URLs in advance, since every member needs all of them at startup. */
async function choosePeers(count: number): Promise<InitialMember[]> {
  if (count === 1) return defaultConfig().initialCluster.map((member) => member);
  const ports = await choosePorts(count);
  return ports.map((port, at) => ({ name: `m${at + 1}`, peerUrls: [`http://127.0.0.1:${port}`] }));
}

function tlsSettings(
  { tls }: TestServerOptions,
  certificates: ServerCertificates | undefined,
): Partial<Pick<ServerConfig, "clientTls" | "clientCertAuth">> {
  if (certificates === undefined) return {};
  const mutual = tls === "mutual";
  const clientTls = {
    ...defaultConfig().clientTls,
    identity: { kind: "files", ...certificates.server } as const,
    requireCertificate: mutual,
    trustedCaFile: mutual ? certificates.caFile : undefined,
  };
  return { clientTls, clientCertAuth: mutual };
}

interface LocalMemberOptions {
  readonly config: ServerConfig;
  readonly logger: Logger;
  /** The proxy in front of the member, if faults are enabled. */
  readonly proxy: MemberProxy | undefined;
}

/** An in-process member. It keeps its data and addresses across restarts. */
class LocalMember implements TestMember {
  private readonly options: LocalMemberOptions;
  private config: ServerConfig;
  private server: RunningServer | undefined;
  #replica: LeaseControl | undefined;
  private url = "";

  constructor(options: LocalMemberOptions) {
    this.options = options;
    this.config = options.config;
  }

  /** Returns what `advanceTime` needs. This is a static method, so that the members that tests receive do not expose their replicas. */
  static internals(member: LocalMember): TimedMember {
    return {
      endpoint: member.endpoint,
      replica: () => member.#replica,
      isBlocked: () => member.options.proxy?.isBlocked === true,
    };
  }

  get name(): string {
    return this.config.name;
  }

  get dataDir(): string {
    return this.config.dataDir;
  }

  get running(): boolean {
    return this.server !== undefined;
  }

  get endpoint(): string {
    return new URL(this.endpointUrl).host;
  }

  /** The URL for clients, which is the proxy's URL if there is a proxy. */
  get endpointUrl(): string {
    const { proxy } = this.options;
    if (proxy === undefined) return this.url;
    const { protocol } = new URL(this.url);
    return proxy.endpoint.replace("http:", protocol);
  }

  /** Resolves when the member is ready, which requires a quorum. */
  async start(): Promise<void> {
    if (this.server !== undefined) return;
    const { logger, proxy } = this.options;
    // Run storage on the main thread. Tests skip fsync, so the Raft log does not need its own thread.
    this.server = await startServerWith({ config: this.config, logger, onFatal: rethrow }, "inline", {
      onReady: (replica) => void (this.#replica = replica),
    });
    [this.url = ""] = this.server.clientUrls;
    // Reuse the same port after a restart.
    this.config = { ...this.config, listenClientUrls: [this.url] };
    if (proxy === undefined) this.config = { ...this.config, advertiseClientUrls: [this.url] };
    proxy?.forwardTo(this.url);
  }

  async stop(): Promise<void> {
    const { server } = this;
    this.server = undefined;
    this.#replica = undefined;
    await server?.close();
  }
}

function rethrow(error: unknown): never {
  throw error;
}

/** The certificates of one test. */
export interface ServerCertificates {
  readonly client: TestCertificates;
  readonly server: KeyPairFiles;
  readonly caFile: string;
}

const hourMs = 3_600_000;
const loopback = ["127.0.0.1", "::1", "localhost"];

const ownerOnly = { mode: 0o600 };

/**
 * Generates a CA, a server certificate and a client certificate, all valid for a day. Writes the files that the server needs to
 * `directory`.
 */
export async function makeCertificates(directory: string): Promise<ServerCertificates> {
  const issuer = await createCa("litecd test CA", validity());
  const [server, root] = await Promise.all([issue(issuer, "litecd-test"), issue(issuer, "root")]);
  const ca = issuer.cert;
  const files = {
    caFile: join(directory, "ca.pem"),
    certFile: join(directory, "server.pem"),
    keyFile: join(directory, "server-key.pem"),
  };
  await Promise.all([
    writeFile(files.caFile, ca, ownerOnly),
    writeFile(files.certFile, server.cert, ownerOnly),
    writeFile(files.keyFile, server.key, ownerOnly),
  ]);
  const { caFile, ...pair } = files;
  return { client: { ca, ...root }, server: pair, caFile };
}

function issue(issuer: KeyPair, commonName: string): Promise<KeyPair> {
  return createPair(issuer, { ...validity(), commonName, hosts: loopback, usages: ["server", "client"] });
}

/**
 * Returns the validity period for a new certificate. The period starts an hour in the past, to allow for clock skew. Avoids `Date.now`,
 * because a test may fake that clock, whereas OpenSSL checks against the real time.
 */
function validity(): Validity {
  const nowMs = performance.timeOrigin + performance.now();
  return { notBeforeMs: nowMs - hourMs, notAfterMs: nowMs + 24 * hourMs };
}

/** Prepares a server for the next test: removes keys, leases, alarms, and all users and roles except root. The revision is not reset. */
export async function wipe(client: EtcdClient): Promise<void> {
  await Promise.all([wipeKeys(client), wipeUsers(client)]);
}

/** Removes all keys and leases. Also disarms alarms, since a NOSPACE alarm would reject the next test's puts. */
async function wipeKeys(client: EtcdClient): Promise<void> {
  await client.maintenance.disarm(await client.maintenance.alarms());
  const leases = await client.leases.list();
  await Promise.all(leases.map((id) => revokeIfExists(client, id)));
  await client.delete({ all: true });
}

/** Revokes a lease, ignoring the error if the lease has expired since it was listed. */
async function revokeIfExists(client: EtcdClient, id: bigint): Promise<void> {
  try {
    await client.leases.revoke(id);
  } catch (error) {
    if (!isEtcdError(error, "LeaseNotFound")) throw error;
  }
}

async function wipeUsers({ auth }: EtcdClient): Promise<void> {
  const [users, roles] = await Promise.all([auth.users.list(), auth.roles.list()]);
  await Promise.all(users.filter((name) => name !== "root").map((name) => auth.users.delete(name)));
  await Promise.all(roles.filter((name) => name !== "root").map((name) => auth.roles.delete(name)));
}
