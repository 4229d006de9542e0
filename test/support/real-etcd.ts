/** Starts a real etcd of one member on free ports in a temporary directory, for tests that compare with it. */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { feed } from "./feed.js";
import { freePort } from "./free-ports.js";
import { etcdIn, launch, Member, type Program } from "./member.js";
import type { ServerProcess } from "./resident-litecd.js";
import { cacheDirectory } from "./settings.js";

/** The folder with etcd 3.5, etcdctl and etcdutl. scripts/etcd.mjs fills the default one. */
export const realEtcdDirectory: string = process.env["LITECD_TEST_ETCD"] || join(cacheDirectory, "etcd-3.5");

export interface RealEtcdOptions {
  /** Another server with etcd's flags, instead of etcd itself. */
  readonly program?: Program;
  /** More flags for etcd, such as `--max-request-bytes=20000000`. */
  readonly flags?: readonly string[];
  /**
   * Serve TLS with a certificate that etcd makes for itself, which `certificateFile` then is, or with these; the client's
   * is for this helper's own look at the server's health.
   */
  readonly tls?: "self-signed" | ServerCertificates;
}

export interface ServerCertificates {
  readonly certFile: string;
  readonly keyFile: string;
  /** Only clients with a certificate of this authority are served. */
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
  /** The certificate of a server with TLS, in PEM. */
  readonly certificateFile: string;
  /** Runs etcdctl against this member. Never rejects for a bad exit code. */
  etcdctl(args: readonly string[], options?: { readonly input?: string }): Promise<CommandResult>;
  /** Ends it and removes its files. */
  stop(): Promise<void>;
  /** Ends it with SIGKILL; the files stay. */
  kill(): Promise<void>;
  /** Starts it again on the same ports and files. */
  restart(): Promise<void>;
}

interface MemberPlan {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
}

/** One member, ready to serve when it resolves. The caller stops it. */
export async function startRealEtcd(options: RealEtcdOptions = {}): Promise<RealEtcd> {
  const [member] = await startRealCluster(1, options);
  if (member === undefined) throw new Error("no member was started");
  return member;
}

/** A running etcd as a {@link Member}; disposing of it ends it. */
export async function startEtcd(flags: readonly string[] = []): Promise<Member> {
  const member = await Member.create(etcdIn(realEtcdDirectory), ["--unsafe-no-fsync", ...flags]);
  await member.start();
  return member;
}

/** Members `m1` to `m<size>` of one cluster, ready to serve when it resolves. The caller stops each. */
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
    // etcd holds open streams for 7 s after SIGTERM; its files are about to go, so nothing is owed to them.
    await end(child);
    rmSync(dataDir, { recursive: true, force: true });
  };
  const kill = async (): Promise<void> => {
    if (program.resident) throw new Error("a resident server cannot be killed: let this one have a process of its own");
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

/** By SIGKILL; resolves when it is gone. */
async function end(child: ServerProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = new Promise<void>((resolve) => child.once("close", resolve));
  child.kill("SIGKILL");
  await gone;
}

/** Where a server is to be asked for its health, and as whom. */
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
      throw new Error(`the server did not start: ${log}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  return child;
}

function healthy({ endpoint, ...client }: HealthCheck): Promise<boolean> {
  const get = endpoint.startsWith("https:") ? https.get : http.get;
  return new Promise((resolve) => {
    const request = get(`${endpoint}/health`, { rejectUnauthorized: false, agent: false, ...client }, (reply) => {
      let text = "";
      reply.on("data", (chunk: Buffer) => {
        text += chunk.toString();
      });
      reply.on("end", () => resolve(text.includes('"true"')));
    });
    request.on("error", () => resolve(false));
  });
}

function run(file: string, args: readonly string[], input = ""): Promise<CommandResult> {
  return new Promise((resolve) => {
    const child = execFile(file, args, { env: { PATH: process.env["PATH"] } }, (error, stdout, stderr) => {
      resolve({ code: typeof error?.code === "number" ? error.code : error === null ? 0 : 1, stdout, stderr });
    });
    feed(child, input);
  });
}
