/** Members that run `litecd init` or `litecd join` on loopback, each with its own ports and data directory. */
import { readFileSync } from "node:fs";
import { copyFile, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Bundle } from "../../src/certificates/bundle.js";
import { createKey, publicKeyOf } from "../../src/certificates/issue.js";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { freePorts } from "./free-ports.js";
import { litecd, type Program, type Running, readiness, run } from "./member.js";

/** A client whose type includes the Trust service. */
export class ManagedMember {
  /** The program that the next start runs. */
  program: Program = litecd;
  readonly name: string;
  readonly dataDir: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly flags: readonly string[];
  #running: Running | undefined;

  constructor(
    name: string,
    dataDir: string,
    [clientPort = 0, peerPort = 0]: readonly number[],
    flags: readonly string[],
  ) {
    this.name = name;
    this.dataDir = dataDir;
    this.clientPort = clientPort;
    this.peerPort = peerPort;
    this.flags = flags;
  }

  get clientUrl(): string {
    return `https://127.0.0.1:${this.clientPort}`;
  }

  /** The argument of `litecd join`. */
  get address(): string {
    return `127.0.0.1:${this.peerPort}`;
  }

  get log(): string {
    return this.#running?.log ?? "";
  }

  get pid(): number | undefined {
    return this.#running?.child.pid;
  }

  get isRunning(): boolean {
    return this.#running?.exited === false;
  }

  /** Starts `litecd init` or `litecd join` without waiting. `extra` overrides the member's own flags. */
  launch(command: "init" | "join", extra: readonly string[] = []): this {
    if (this.isRunning) throw new Error("the member is already running");
    const ports = [`--client-port=${this.clientPort}`, `--peer-port=${this.peerPort}`];
    const own = ["--advertise=127.0.0.1", `--name=${this.name}`, `--data-dir=${this.dataDir}`, ...ports];
    this.#running = run(this.program, [command, ...own, ...this.flags, ...extra], false);
    return this;
  }

  /** Resolves when the member has logged `text`, by default that it serves clients. Rejects if it exits first. */
  async logged(text = "ready to serve client requests"): Promise<void> {
    if (this.#running === undefined) throw new Error("the member has not been started");
    await readiness(this.#running, 40_000, [text]);
  }

  signal(signal: NodeJS.Signals): void {
    this.#running?.child.kill(signal);
  }

  /** Resolves with the exit code or signal. */
  async gone(): Promise<number | NodeJS.Signals | null | undefined> {
    await this.#running?.gone;
    return this.#running?.child.exitCode ?? this.#running?.child.signalCode;
  }

  async stop(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.signal(signal);
    await this.gone();
  }

  /** Kills the member and deletes its data directory. */
  async wipe(): Promise<void> {
    await this.stop();
    await rm(this.dataDir, { recursive: true, force: true });
  }
}

/** A cluster in a temporary directory. `flags` apply to every member. */
export class ManagedCluster implements AsyncDisposable {
  readonly directory: string;
  readonly flags: readonly string[];
  readonly members: ManagedMember[] = [];
  readonly #clients: EtcdClient[] = [];

  private constructor(directory: string, flags: readonly string[]) {
    this.directory = directory;
    this.flags = flags;
  }

  /** Creates the directory, without any members. */
  static async empty(flags: readonly string[] = []): Promise<ManagedCluster> {
    return new ManagedCluster(await mkdtemp(join(tmpdir(), "litecd-managed-")), flags);
  }

  /** Resolves when `size` voters serve clients. */
  static async start(size: number, flags: readonly string[] = []): Promise<ManagedCluster> {
    const cluster = await ManagedCluster.empty(flags);
    try {
      await cluster.init(await cluster.allocate());
      const others = await Promise.all(Array.from({ length: size - 1 }, () => cluster.allocate()));
      await Promise.all(others.map((member) => cluster.join(member).logged()));
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** A copy of the first member's join-token. */
  get tokenFile(): string {
    return join(this.directory, "token");
  }

  /** A copy of the first member's admin.json. */
  get adminFile(): string {
    return join(this.directory, "admin.json");
  }

  get admin(): Bundle {
    return JSON.parse(readFileSync(this.adminFile, "utf8")) as Bundle;
  }

  member(at: number): ManagedMember {
    const member = this.members[at];
    if (member === undefined) throw new Error(`the cluster has no member ${at}`);
    return member;
  }

  /** Adds a member that is not started yet. */
  async allocate(): Promise<ManagedMember> {
    const ports = await freePorts(2);
    const name = `m${this.members.length + 1}`;
    const member = new ManagedMember(name, join(this.directory, name), ports, this.flags);
    this.members.push(member);
    return member;
  }

  /** Runs `litecd init`, waits until the member serves, and copies the token and the bundle out of its data directory. */
  async init(member: ManagedMember, extra: readonly string[] = []): Promise<void> {
    await member.launch("init", extra).logged();
    await copyFile(join(member.dataDir, "join-token"), this.tokenFile);
    await copyFile(join(member.dataDir, "admin.json"), this.adminFile);
  }

  /** Starts `litecd join` with all members' addresses, without waiting. */
  join(member: ManagedMember, extra: readonly string[] = []): ManagedMember {
    const addresses = this.members.map(({ address }) => address);
    return member.launch("join", [...addresses, `--token-file=${this.tokenFile}`, ...extra]);
  }

  /** Connects to the running members, as root by default. The cluster closes the client. */
  connect(
    { ca, cert, key }: Omit<Bundle, "endpoints"> = this.admin,
    members = this.members.filter((each) => each.isRunning),
  ): EtcdClient {
    const client = createClient({ endpoints: members.map(({ clientUrl }) => clientUrl), tls: { ca, cert, key } });
    this.#clients.push(client);
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.members.map((member) => member.stop()));
    await Promise.all(this.#clients.map((client) => client.close()));
    await rm(this.directory, { recursive: true, force: true });
  }
}

/** Issues a client certificate through the Trust service. An empty `user` gives a certificate without a common name. */
export async function issue(root: EtcdClient, user: string, ttlSeconds = 0n) {
  const key = createKey();
  const { certificate, ca, info } = await root.raw.trust.certificateIssue(
    {
      user,
      publicKey: publicKeyOf(key),
      ttlSeconds,
    },
    { timeoutMs: 60_000 },
  );
  return { ca, cert: certificate, key, serial: info?.serial ?? "" };
}
