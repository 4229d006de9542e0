/** Fixture for the tests of a live move: a source cluster, a destination that is restored from it, and litectl processes between them. */
import { execFile, spawn } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "vitest";
import { isMoveLease } from "../../../proto/status.js";
import { moveMetadata } from "../../../src/admin/transfer/fence-calls.js";
import { type ClientOptions, createClient, type EtcdClient } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import { Background } from "../../interop/session.js";
import { Cluster, type ClusterOptions, quickTicks } from "../../support/cluster.js";
import { etcdIn, litecd, litectl } from "../../support/member.js";
import { type CallGate, startCallGate } from "../../support/network/call-gate.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { cacheDirectory } from "../../support/settings.js";
import { restoreFlags } from "../utl/filled-member.js";

export const servers = {
  litecd,
  etcd: etcdIn(realEtcdDirectory),
  "etcd 3.4": etcdIn(join(cacheDirectory, "etcd-3.4")),
};
export type Server = keyof typeof servers;

export interface MovingOptions extends Partial<Pick<ClusterOptions, "size" | "flags" | "scheme">> {
  /** TLS and credentials for the SDK. */
  readonly client?: Omit<ClientOptions, "endpoints">;
  /** The same for litectl, as names and values of flags. */
  readonly access?: Readonly<Record<string, string>>;
}

export interface End {
  readonly cluster: Cluster;
  readonly client: EtcdClient;
  /** The endpoints for litectl. */
  address: string;
}

export class Moving implements AsyncDisposable {
  readonly #cleanups: (() => Promise<void> | void)[] = [];
  readonly options: MovingOptions;
  source!: End;
  destination!: End;

  private readonly servers: readonly [from: Server, to: Server];

  private constructor(from: Server, to: Server, options: MovingOptions) {
    this.servers = [from, to];
    this.options = options;
  }

  /** Starts the source, lets `fill` write to it, and restores the destination from its snapshot. */
  static async start(from: Server, to: Server, fill?: (source: End) => Promise<unknown>, options: MovingOptions = {}) {
    const moving = await Moving.startSource(from, to, options);
    return await moving.disposeUnless(async () => {
      await fill?.(moving.source);
      await moving.restoreDestination();
    });
  }

  static async startSource(from: Server, to: Server, options: MovingOptions = {}) {
    const moving = new Moving(from, to, options);
    return await moving.disposeUnless(async () => {
      moving.source = await moving.createEnd(from, "old");
      await Promise.all(moving.source.cluster.members.map((member) => member.start()));
    });
  }

  private async disposeUnless(work: () => Promise<void>): Promise<this> {
    try {
      await work();
      return this;
    } catch (error) {
      await this[Symbol.asyncDispose]();
      throw error;
    }
  }

  private async createEnd(server: Server, token: string): Promise<End> {
    const { size = 1, flags = [], scheme = "http" } = this.options;
    const all = [...quickTicks, "--unsafe-no-fsync", "--bcrypt-cost=4", ...flags];
    const cluster = await Cluster.create({ program: servers[server], size, flags: all, scheme, token });
    this.defer(() => cluster.dispose());
    const endpoints = cluster.endpoints.map((endpoint) => `${scheme}://${endpoint}`);
    const client = createClient({ endpoints, timeoutMs: 60_000, followMoves: false, ...this.options.client });
    this.defer(() => client.close());
    return { cluster, client, address: endpoints.join() };
  }

  async restoreDestination(): Promise<void> {
    const [from, to] = this.servers;
    this.destination = await this.createEnd(to, "new");
    const { members } = this.destination.cluster;
    let file = join(this.source.cluster.member(1).directory, "snapshot.db");
    await this.succeed(["snapshot", "save", file], this.source.address.split(",")[0]);
    if (from === "litecd" && to !== "litecd")
      await this.succeed(["snapshot", "convert", "--to=etcd", file, (file += ".etcd")]);
    for (const member of members) {
      const argv = ["snapshot", "restore", file, ...restoreFlags(member, members), "--initial-cluster-token=new"];
      if (to === "litecd") await this.succeed([...argv, "--keep-revisions"]);
      else await promisify(execFile)(join(realEtcdDirectory, "etcdutl"), argv);
    }
    await Promise.all(members.map((member) => member.start()));
  }

  /** Starts litectl against the source. */
  litectl(argv: readonly string[], endpoints = this.source.address): Background {
    const access = Object.entries(this.options.access ?? {}).map(([name, value]) => `--${name}=${value}`);
    const all = [...argv, `--endpoints=${endpoints}`, ...access];
    const command = new Background(spawn(litectl.command, [...litectl.args, ...all]), all);
    this.defer(async () => {
      command.child.kill("SIGKILL");
      await command.exited;
    });
    return command;
  }

  async succeed(argv: readonly string[], endpoints?: string): Promise<Background> {
    const command = await ended(this.litectl(argv, endpoints));
    expect(command.exit, command.stderr).toBe(0);
    return command;
  }

  mirror(...flags: string[]): Background {
    const access = Object.entries(this.options.access ?? {}).map(([name, value]) => `--dest-${name}=${value}`);
    return this.litectl(["make-mirror", "--keep-revisions", ...flags, ...access, this.destination.address]);
  }

  /** Starts a mirror, and waits until it has caught up. */
  async follow(...flags: string[]): Promise<Background> {
    const mirror = this.mirror(...flags);
    await expect
      .poll(() => mirror.stdout.includes("Caught up") || mirror.exit !== null, { timeout: 90_000 })
      .toBe(true);
    expect(mirror.exit, mirror.stderr).toBe(null);
    return mirror;
  }

  /** Runs a cutover that must succeed. */
  async cutOver(...flags: string[]): Promise<Background> {
    const command = await ended(this.mirror("--cut-over", "--yes", ...flags));
    expect(command.exit, command.stderr).toBe(0);
    return command;
  }

  /** Runs a cutover that must fail, and returns its stderr. */
  async refusal(...flags: string[]): Promise<string> {
    const command = await ended(this.mirror("--cut-over", "--yes", ...flags));
    expect(command.exit, command.stdout + command.stderr).toBe(1);
    return command.stderr;
  }

  defer(cleanup: () => Promise<void> | void): void {
    this.#cleanups.unshift(cleanup);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const cleanup of this.#cleanups) await cleanup();
  }

  /** Puts a gate between litectl and one end, which must have one member. */
  async gate(end: End): Promise<CallGate> {
    const gate = await startCallGate(end.cluster.member(1).endpoint);
    this.defer(() => gate[Symbol.dispose]());
    end.address = gate.endpoint;
    return gate;
  }

  /** Returns an address for clients. It leads to the source, and after `switchClients` to the destination. */
  async forwarder(): Promise<TcpProxy> {
    const proxy = await startTcpProxy(this.source.address);
    this.defer(async () => proxy[Symbol.asyncDispose]());
    return proxy;
  }

  switchClients(forwarder: TcpProxy): void {
    forwarder.forwardTo(this.destination.address);
    forwarder.cut();
  }

  swap(): void {
    [this.source, this.destination] = [this.destination, this.source];
  }

  /** Checks that both clusters have the same hash and leases, and that the source refuses writes. */
  async expectMoved(): Promise<void> {
    expect(await describe(this.destination.client)).toEqual(await describe(this.source.client));
    expect(await acceptsWrites(this.source)).toBe(false);
  }
}

export async function ended(command: Background): Promise<Background> {
  await command.exited;
  return command;
}

/** Tries a write that makes no revision. */
export function acceptsWrites({ client }: End): Promise<boolean> {
  return client.delete("no such key").then(
    () => true,
    (error: { code: string }) => (error.code === "Corrupt" ? false : Promise.reject(error as unknown as Error)),
  );
}

async function describe(client: EtcdClient) {
  const options = { target: "leader", metadata: moveMetadata } as const;
  const ids = (await client.leases.list(options))
    .filter((id) => !isMoveLease(id))
    .map(String)
    .toSorted()
    .map(BigInt);
  const leases = await Promise.all(ids.map(async (id) => `${id} ${(await client.leases.timeToLive(id))?.grantedTtl}`));
  const { hash, compactRevision, header } = await client.raw.maintenance.hashKV({}, options);
  return { hash, compactRevision, revision: header?.revision, leases };
}
