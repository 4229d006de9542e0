/** Three members that require TLS with client certificates from clients and peers, and the benchmark's connections to them. */
import { setTimeout as delay } from "node:timers/promises";
import { StatusResponse } from "../../proto/gen/etcd/rpc.js";
import { TestCa } from "../../test/support/certificates.js";
import { Cluster } from "../../test/support/cluster.js";
import type { Program } from "../../test/support/member.js";
import { Connection, type Credentials } from "../connection.js";
import { framed } from "../keyspace.js";
import { cpuTimeUs, memoryUsage, writtenBytes } from "../processes.js";
import type { Usage } from "../quiet.js";
import { flags, requirePid } from "../server-under-test.js";

export const members = 3;
/** A wait fails if no response arrives on any connection for this long. */
const silenceMsMax = 60_000;

export class TlsCluster {
  private readonly cluster: Cluster;
  private readonly ca: TestCa;
  private readonly credentials: Credentials;
  private readonly connections = new Set<Connection>();
  /** One connection to each member, for unary calls. */
  private readonly unary: Connection[] = [];
  private failure: Error | undefined;
  private respondedAtMs = 0;

  private constructor(cluster: Cluster, ca: TestCa, credentials: Credentials) {
    this.cluster = cluster;
    this.ca = ca;
    this.credentials = credentials;
  }

  /** The caller disposes of the cluster. */
  static async start(program: Program): Promise<TlsCluster> {
    const ca = await TestCa.create("benchmark CA");
    const { cert, key, certFile, keyFile } = await ca.issue({ commonName: "benchmark" });
    const tls = [`cert-file=${certFile}`, `key-file=${keyFile}`, `trusted-ca-file=${ca.caFile}`, "client-cert-auth"];
    const all = [...flags, ...tls.flatMap((flag) => [`--${flag}`, `--peer-${flag}`])];
    const cluster = await Cluster.create({ program, size: members, scheme: "https", flags: all });
    const started = new TlsCluster(cluster, ca, { ca: ca.ca, cert, key });
    try {
      await Promise.all(cluster.members.map((member) => member.start()));
      for (let member = 0; member < members; member++) started.unary.push(await started.connect(member));
      return started;
    } catch (error) {
      await started[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Opens a connection to a member, counted from 0. Its failure rejects `while` and `until`. */
  async connect(member: number): Promise<Connection> {
    const connection = new Connection({
      endpoint: this.cluster.member(member + 1).endpoint,
      credentials: this.credentials,
      onResponse: () => {
        this.respondedAtMs = performance.now();
      },
      onFailure: (error) => {
        this.failure ??= error;
      },
    });
    this.connections.add(connection);
    await connection.handshake();
    return connection;
  }

  /**
   * Makes a unary call, such as "KV/Range", with a length-prefixed message. The result of `read` must not refer to the response's buffer.
   * Never settles if the call fails, so await it inside `while`.
   */
  call<T>(member: number, method: string, message: Uint8Array, read: (response: Buffer) => T): Promise<T> {
    return new Promise((resolve) => {
      const path = `/etcdserverpb.${method}`;
      const onMessage = (response: Buffer): void => resolve(read(response));
      this.unary[member]?.send({ path, message, responseBytesMin: 1, writes: false, onMessage });
    });
  }

  /** Resolves when `work` does. Rejects if a connection fails or the members stop responding. */
  async while<T>(work: Promise<T>): Promise<T> {
    const startedMs = performance.now();
    let timer: NodeJS.Timeout | undefined;
    const failed = new Promise<never>((_, reject) => {
      timer = setInterval(() => {
        if (performance.now() - Math.max(startedMs, this.respondedAtMs) > silenceMsMax)
          this.failure ??= new Error(`a response or a watch event is still missing after ${silenceMsMax / 1000} s`);
        if (this.failure !== undefined) reject(this.failure);
      }, 100);
    });
    try {
      const result = await Promise.race([work, failed]);
      if (this.failure !== undefined) throw this.failure;
      return result;
    } finally {
      clearInterval(timer);
    }
  }

  /** Polls a condition every millisecond. Rejects as `while` does. */
  until(condition: () => boolean): Promise<void> {
    const poll = async (): Promise<void> => {
      while (!condition() && this.failure === undefined) await delay(1);
    };
    return this.while(poll());
  }

  status(member: number): Promise<StatusResponse> {
    return this.while(
      this.call(member, "Maintenance/Status", framed(Buffer.of()), (bytes) => StatusResponse.decode(bytes)),
    );
  }

  async leader(): Promise<number> {
    for (let member = 0; member < members; member++) {
      const { leader, header } = await this.status(member);
      if (leader === header?.memberId) return member;
    }
    throw new Error("the cluster has no leader");
  }

  usage(): Usage {
    return { writtenBytes: this.writtenBytes(), cpuUs: cpuTimeUs(this.cluster.members.map(requirePid)) };
  }

  writtenBytes(): number {
    return writtenBytes(this.cluster.members.map(requirePid));
  }

  /** Returns the highest resident memory that any member has had. */
  peakMebibytes(): number {
    return Math.max(...this.cluster.members.map((member) => memoryUsage(requirePid(member)).peakMebibytes));
  }

  signal(signal: NodeJS.Signals): void {
    for (const member of this.cluster.members) member.signal(signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.failure ??= new Error("the cluster was stopped");
    for (const connection of this.connections) connection.close();
    await this.cluster.dispose();
    this.ca.remove();
  }
}
