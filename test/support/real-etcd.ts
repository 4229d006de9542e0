/** Starts a real single-member etcd on free ports in a temporary directory, for tests that compare litecd with it. */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "./free-ports.js";
import { etcdIn, launch, Member, type Program } from "./member.js";
import type { ServerProcess } from "./resident-litecd.js";
import { cacheDirectory } from "./settings.js";
import { writeStdin } from "./write-stdin.js";

/** The folder with etcd 3.5, etcdctl and etcdutl. scripts/etcd.mjs fills the default one. */
export const realEtcdDirectory: string = process.env["LITECD_TEST_ETCD"] || join(cacheDirectory, "etcd-3.5");

export interface RealEtcdOptions {
  /** A server to run instead of etcd. It must accept etcd's flags. */
  readonly program?: Program;
  /** More flags for etcd, such as `--max-request-bytes=20000000`. */
  readonly flags?: readonly string[];
  /**
   * Serves TLS with these certificates, or with a self-signed one, whose path is then `certificateFile`. The client certificate is used for
   * this file's health checks.
   */
  readonly tls?: "self-signed" | ServerCertificates;
}

export interface ServerCertificates {
  readonly certFile: string;
  readonly keyFile: string;
  /** Only clients with a certificate from this CA are accepted. */
  readonly trustedCaFile: string;
  readonly client: { readonly cert: string; readonly key: string };
}

export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RealEtcd extends AsyncDisposable {
  /** `http://127.0.0.1:port` */
  readonly endpoint: string;
  readonly dataDir: string;
  /** Path of the self-signed PEM certificate. */
  readonly certificateFile: string;
  /** Runs etcdctl against this member. Does not reject on a nonzero exit code. */
  etcdctl(args: readonly string[], options?: { readonly input?: string }): Promise<CommandResult>;
  /** Stops the member and deletes its files. */
  stop(): Promise<void>;
  /** Kills the member with SIGKILL and keeps its files. */
  kill(): Promise<void>;
  /** Restarts the member with the same ports and files. */
  restart(): Promise<void>;
}

interface MemberPlan {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
}

/** Starts one member and waits until it is healthy. The caller must stop it. */
export async function startRealEtcd(options: RealEtcdOptions = {}): Promise<RealEtcd> {
  const [member] = await startRealCluster(1, options);
  if (member === undefined) throw new Error("no member was started");
  return member;
}

/** Starts a real etcd as a {@link Member}. The caller must dispose of it. */
export async function startEtcd(flags: readonly string[] = []): Promise<Member> {
  const member = await Member.create(etcdIn(realEtcdDirectory), ["--unsafe-no-fsync", ...flags]);
  await member.start();
  return member;
}

/** Starts members `m1` to `m<size>` of one cluster and waits until they are healthy. The caller must stop each. */
async function startRealCluster(size: number, options: RealEtcdOptions = {}): Promise<RealEtcd[]> {
  const plans: MemberPlan[] = [];
  for (let number = 1; number <= size; number++) {
    plans.push({ name: `m${number}`, clientPort: await freePort(), peerPort: await freePort() });
  }
  const initialCluster = plans.map(({ name, peerPort }) => `${name}=http://127.0.0.1:${peerPort}`).join(",");
  return Promise.all(plans.map((plan) => startMember(plan, initialCluster, options)));
}

async function startMember(plan: MemberPlan, initialCluster: string, options: RealEtcdOptions): Promise<RealEtcd> {
  const program = options.program ?? etcdIn(realEtcdDirectory);
  const dataDir = mkdtempSync(join(tmpdir(), "litecd-real-etcd-"));
  const scheme = options.tls === undefined ? "http" : "https";
  const endpoint = `${scheme}://127.0.0.1:${plan.clientPort}`;
  const peer = `http://127.0.0.1:${plan.peerPort}`;
  const settings = {
    name: plan.name,
    "data-dir": dataDir,
    "unsafe-no-fsync": "true",
    logger: "zap",
    "log-level": "error",
    "listen-client-urls": endpoint,
    "advertise-client-urls": endpoint,
    "listen-peer-urls": peer,
    "initial-advertise-peer-urls": peer,
    "initial-cluster": initialCluster,
  };
  const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
  flags.push(...tlsFlags(options.tls), ...(options.flags ?? []));
  const client = typeof options.tls === "object" ? options.tls.client : {};
  const start = (): Promise<ServerProcess> => startProcess(program, flags, { endpoint, ...client });
  let child = await start();
  const stop = async (): Promise<void> => {
    // Kill it, because etcd holds streams open for 7 s after SIGTERM and its files are about to be deleted anyway.
    await end(child);
    rmSync(dataDir, { recursive: true, force: true });
  };
  const kill = async (): Promise<void> => {
    if (program.resident) throw new Error("a resident server cannot be killed: run this server as a separate process");
    await end(child);
  };
  return {
    endpoint,
    dataDir,
    certificateFile: join(dataDir, "fixtures", "client", "cert.pem"),
    etcdctl: (args, { input } = {}) =>
      run(join(realEtcdDirectory, "etcdctl"), ["--endpoints", endpoint, ...args], input),
    stop,
    kill,
    restart: async () => {
      await kill();
      child = await start();
    },
    [Symbol.asyncDispose]: stop,
  };
}

function tlsFlags(tls: RealEtcdOptions["tls"]): string[] {
  if (tls === undefined) return [];
  if (tls === "self-signed") return ["--auto-tls"];
  const files = [`--cert-file=${tls.certFile}`, `--key-file=${tls.keyFile}`, `--trusted-ca-file=${tls.trustedCaFile}`];
  return [...files, "--client-cert-auth"];
}

/** Kills the process with SIGKILL and waits for it to exit. */
async function end(child: ServerProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = new Promise<void>((resolve) => child.once("close", resolve));
  child.kill("SIGKILL");
  await gone;
}

/** The endpoint and the client certificate for a health check. */
interface HealthCheck {
  readonly endpoint: string;
  readonly cert?: string;
  readonly key?: string;
}

async function startProcess(program: Program, flags: readonly string[], check: HealthCheck): Promise<ServerProcess> {
  const child = launch(program, flags);
  const killAtExit = (): void => void child.kill("SIGKILL");
  process.once("exit", killAtExit);
  child.once("close", () => process.removeListener("exit", killAtExit));
  let log = "";
  child.stderr?.on("data", (chunk: Buffer) => {
    log += chunk.toString();
  });
  const deadlineMs = performance.now() + 15_000;
  while (!(await healthy(check))) {
    if (child.exitCode !== null || performance.now() > deadlineMs) {
      child.kill("SIGKILL");
      throw new Error(`the server failed to start: ${log}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  return child;
}

/** etcd can be healthy before it has a cluster version. See {@link etcdIn}. */
async function healthy(check: HealthCheck): Promise<boolean> {
  if (!(await readPage(check, "/health"))?.includes('"true"')) return false;
  return (await readPage(check, "/version"))?.includes("not_decided") === false;
}

/** Returns undefined if the request fails. */
function readPage({ endpoint, ...client }: HealthCheck, path: string): Promise<string | undefined> {
  const get = endpoint.startsWith("https:") ? https.get : http.get;
  return new Promise((resolve) => {
    const request = get(`${endpoint}${path}`, { rejectUnauthorized: false, agent: false, ...client }, (reply) => {
      let text = "";
      reply.on("data", (chunk: Buffer) => {
        text += chunk.toString();
      });
      reply.on("end", () => resolve(text));
    });
    request.on("error", () => resolve(undefined));
  });
}

function run(file: string, args: readonly string[], input = ""): Promise<CommandResult> {
  return new Promise((resolve) => {
    const child = execFile(file, args, { env: { PATH: process.env["PATH"] } }, (error, stdout, stderr) => {
      resolve({ code: typeof error?.code === "number" ? error.code : error === null ? 0 : 1, stdout, stderr });
    });
    writeStdin(child, input);
  });
}
