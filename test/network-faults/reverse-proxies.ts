/** Runs nginx or haproxy in front of a cluster, with a typical configuration. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../support/free-ports.js";

export interface ProxyKind {
  readonly name: string;
  readonly program: string;
  /** Returns the command-line arguments, given the path of the config file. */
  readonly args: (file: string) => readonly string[];
  readonly settings: (options: ProxyOptions) => string;
}

interface ProxyOptions {
  readonly port: number;
  readonly directory: string;
  /** "host:port" of each member. */
  readonly members: readonly string[];
  /** The proxy closes a stream that has been idle for this long. */
  readonly idleTimeoutSeconds: number;
}

const nginx: ProxyKind = {
  name: "nginx",
  program: "nginx",
  args: (file) => ["-c", file, "-e", "stderr"],
  // nginx closes each connection after `keepalive_requests` calls. The default of 1000 is lowered so that many connections close under
  // load.
  settings: ({ port, directory, members, idleTimeoutSeconds }) => `
    daemon off;
    master_process off;
    pid ${directory}/pid;
    events {}
    http {
      access_log off;
      ${["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((use) => `${use}_temp_path ${directory}/${use};`).join("\n")}
      upstream members { ${members.map((member) => `server ${member};`).join(" ")} keepalive 200; }
      server {
        listen 127.0.0.1:${port} http2;
        keepalive_requests 200;
        client_max_body_size 2m;
        client_body_timeout 1h;
        grpc_read_timeout ${idleTimeoutSeconds}s;
        grpc_send_timeout 1h;
        location / { grpc_pass grpc://members; }
      }
    }`,
};

const haproxy = (mode: "http" | "tcp"): ProxyKind => ({
  name: `haproxy in ${mode} mode`,
  program: "haproxy",
  args: (file) => ["-db", "-f", file],
  settings: ({ port, members, idleTimeoutSeconds }) => `
defaults
  mode ${mode}
  timeout connect 5s
  timeout client 1h
  timeout server ${idleTimeoutSeconds}s
listen etcd
  bind 127.0.0.1:${port}${mode === "http" ? " proto h2" : ""}
${members.map((member, at) => `  server m${at + 1} ${member}${mode === "http" ? " proto h2" : ""}`).join("\n")}
`,
});

export const proxyKinds: readonly ProxyKind[] = [nginx, haproxy("http"), haproxy("tcp")];

/** A running proxy process. The creator must dispose of it. */
export class Proxy implements AsyncDisposable {
  /** "host:port" for clients. */
  readonly endpoint: string;
  readonly #kind: ProxyKind;
  readonly #directory: string;
  #child: ChildProcess | undefined;
  #errors = "";

  private constructor(kind: ProxyKind, { port, directory }: ProxyOptions) {
    this.endpoint = `127.0.0.1:${port}`;
    this.#kind = kind;
    this.#directory = directory;
  }

  /** Starts a proxy in front of `members` ("host:port") and waits until it accepts connections. */
  static async open(kind: ProxyKind, members: readonly string[], idleTimeoutSeconds = 3_600): Promise<Proxy> {
    const directory = await mkdtemp(join(tmpdir(), `litecd-${kind.program}-`));
    const options: ProxyOptions = { port: await freePort(), directory, members, idleTimeoutSeconds };
    await writeFile(join(directory, "settings"), kind.settings(options));
    const proxy = new Proxy(kind, options);
    await proxy.start();
    return proxy;
  }

  async start(): Promise<void> {
    const child = spawn(this.#kind.program, this.#kind.args(join(this.#directory, "settings")), {
      stdio: ["ignore", "ignore", "pipe"],
    });
    this.#child = child;
    const killOnExit = (): void => void child.kill("SIGKILL");
    process.once("exit", killOnExit);
    child.once("close", () => process.off("exit", killOnExit));
    child.stderr.on("data", (chunk: Buffer) => {
      this.#errors += chunk.toString();
    });
    while (!(await accepts(this.endpoint))) {
      if (child.exitCode !== null) throw new Error(`${this.#kind.program} exited: ${this.#errors}`);
    }
  }

  /** Kills the proxy, which drops all its connections. */
  async kill(): Promise<void> {
    if (this.#child?.exitCode !== null || this.#child.signalCode !== null) return;
    const exited = once(this.#child, "close");
    this.#child.kill("SIGKILL");
    await exited;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    await rm(this.#directory, { recursive: true, force: true });
  }
}

function accepts(endpoint: string): Promise<boolean> {
  const [host, port] = endpoint.split(":");
  return new Promise((resolve) => {
    const socket = connect({ host, port: Number(port) });
    socket.once("connect", () => resolve(true));
    socket.once("error", () => setTimeout(resolve, 10, false));
    socket.once("connect", () => socket.destroy());
  });
}
