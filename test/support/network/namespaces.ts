/**
 * An isolated network of simulated machines, built from Linux namespaces. Requires root. The bridge is in a namespace of its own, so the
 * host's network is not changed and parallel tests can use the same addresses. The test process is outside the network: run clients on a
 * machine too. All machines share the host's files.
 */
import { type ChildProcessWithoutNullStreams, execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

const execute = promisify(execFile);

/** Whether tests can create a {@link Network}. Always true in CI, so that they fail there instead of being skipped. */
export const hasNamespaces: boolean =
  process.env["CI"] === "true" ||
  (process.getuid?.() === 0 &&
    spawnSync("unshare", ["--net", "--mount", "setpriv", "ip", "link", "add", "probe", "type", "bridge"]).status === 0);

/** IP addresses, keyed by host name. */
export type Hosts = Readonly<Record<string, string>>;

export interface CommandOptions {
  /** The command's environment, in addition to PATH. No other variable is inherited. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  readonly cwd?: string;
}

export interface Outcome {
  /** Null if a signal ended the process. */
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface MachineProcess {
  /** The command's own process, so signals reach it directly. */
  readonly child: ChildProcessWithoutNullStreams;
  /** Standard output and standard error so far. */
  output(): string;
  readonly exited: Promise<Outcome>;
  /** Sends the signal (by default SIGKILL) and waits for the exit. */
  stop(signal?: NodeJS.Signals): Promise<Outcome>;
}

/** New network and mount namespaces. A process holds them until its standard input closes, which also happens if the test is killed. */
class Namespaces {
  readonly #holder: ChildProcessWithoutNullStreams;

  private constructor(holder: ChildProcessWithoutNullStreams) {
    this.#holder = holder;
  }

  static async create(): Promise<Namespaces> {
    const holder = spawn("unshare", ["--net", "--mount", "sh", "-c", "echo && exec cat"]);
    let errors = "";
    holder.stderr.on("data", (chunk: Buffer) => (errors += chunk.toString()));
    await new Promise((resolve, reject) => {
      holder.stdout.once("data", resolve);
      holder.once("error", reject);
      holder.once("close", () => reject(new Error(`cannot create namespaces, which requires root: ${errors}`)));
    });
    return new Namespaces(holder);
  }

  get pid(): string {
    return `${this.#holder.pid}`;
  }

  /** The arguments of nsenter that precede a command. */
  get entry(): string[] {
    return ["--target", this.pid, "--net", "--mount", "--"];
  }

  async shell(script: string, ...args: string[]): Promise<void> {
    await execute("nsenter", [...this.entry, "sh", "-ec", script, "sh", ...args]);
  }

  async close(): Promise<void> {
    if (this.#holder.exitCode !== null || this.#holder.signalCode !== null) return;
    this.#holder.stdin.end();
    await once(this.#holder, "exit");
  }
}

export class Machine {
  readonly address: string;
  readonly #namespaces: Namespaces;
  readonly #running = new Set<MachineProcess>();

  constructor(address: string, namespaces: Namespaces) {
    this.address = address;
    this.#namespaces = namespaces;
  }

  /** Starts a command. The kernel kills it if the test process dies. Its children are not tracked, so use `exec` in a shell script. */
  spawn(argv: readonly string[], { env, cwd = process.cwd() }: CommandOptions = {}): MachineProcess {
    const wrappers = [...this.#namespaces.entry, "setpriv", "--pdeathsig", "KILL", "env", "--chdir", cwd];
    const child = spawn("nsenter", [...wrappers, ...argv], { env: { PATH: process.env["PATH"], ...env } });
    const text = { stdout: "", stderr: "" };
    for (const stream of ["stdout", "stderr"] as const) {
      child[stream].setEncoding("utf8").on("data", (chunk: string) => (text[stream] += chunk));
    }
    // A command may exit without reading its input.
    child.stdin.on("error", () => {});
    const exited = once(child, "close").then(() => {
      this.#running.delete(started);
      return { code: child.exitCode, ...text };
    });
    const started: MachineProcess = {
      child,
      exited,
      output: () => text.stdout + text.stderr,
      stop: (signal = "SIGKILL") => {
        child.kill(signal);
        return exited;
      },
    };
    this.#running.add(started);
    return started;
  }

  /** Runs a command to its end. Does not throw if the command fails. */
  run(argv: readonly string[], options: CommandOptions & { readonly input?: string } = {}): Promise<Outcome> {
    const { child, exited } = this.spawn(argv, options);
    child.stdin.end(options.input);
    return exited;
  }

  /** Connects the machine to the network, or disconnects it without closing its connections. */
  async setConnected(isConnected: boolean): Promise<void> {
    await this.#namespaces.shell('ip link set eth0 "$1"', isConnected ? "up" : "down");
  }

  /** Kills the machine's commands and removes it from the network. Its address can then be used again. */
  async remove(): Promise<void> {
    await Promise.all([...this.#running].map((started) => started.stop()));
    await this.#namespaces.close();
  }
}

export class Network implements AsyncDisposable {
  readonly #bridge: Namespaces;
  readonly #directory = mkdtempSync(join(tmpdir(), "litecd-network-"));
  readonly #machines: Machine[] = [];
  #links = 0;

  private constructor(bridge: Namespaces) {
    this.#bridge = bridge;
    this.setHosts({});
    writeFileSync(join(this.#directory, "resolv.conf"), "nameserver 127.0.0.1\n");
  }

  static async create(): Promise<Network> {
    const bridge = await Namespaces.create();
    await bridge.shell("ip link add bridge0 type bridge; ip link set bridge0 up");
    return new Network(bridge);
  }

  /** Replaces /etc/hosts on all machines that have none of their own, also on running ones. There is no DNS server. */
  setHosts(hosts: Hosts): void {
    writeHosts(join(this.#directory, "hosts"), hosts);
  }

  /** Adds a machine with an IPv4 address in a /24 network, such as 10.0.0.1. With `hosts`, the machine has its own /etc/hosts. */
  async machine(address: string, { hosts }: { readonly hosts?: Hosts } = {}): Promise<Machine> {
    const link = `link${this.#links++}`;
    const hostsFile = join(this.#directory, hosts === undefined ? "hosts" : link);
    if (hosts !== undefined) writeHosts(hostsFile, hosts);
    const namespaces = await Namespaces.create();
    const machine = new Machine(address, namespaces);
    this.#machines.push(machine);
    // The MAC address follows from the IP address, so that ARP caches stay valid when a new machine reuses the address.
    const mac = ["02", "00", ...address.split(".").map((byte) => Number(byte).toString(16).padStart(2, "0"))].join(":");
    await this.#bridge.shell(
      'ip link add "$1" type veth peer name eth0 address "$2" netns "$3"; ip link set "$1" master bridge0 up',
      link,
      mac,
      namespaces.pid,
    );
    await namespaces.shell(
      `ip link set lo up; ip address add "$1/24" dev eth0; ip link set eth0 up
       mount --bind "$2" /etc/hosts; mount --bind "$3" /etc/resolv.conf`,
      address,
      hostsFile,
      join(this.#directory, "resolv.conf"),
    );
    return machine;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#machines.map((machine) => machine.remove()));
    await this.#bridge.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/** Overwrites the file in place: it is bind-mounted, and a concurrent lookup must not find it empty. */
function writeHosts(path: string, hosts: Hosts): void {
  const lines = Object.entries({ localhost: "127.0.0.1", ...hosts }).map(([name, address]) => `${address} ${name}\n`);
  writeFileSync(path, "", { flag: "a" });
  writeFileSync(path, lines.join("").padEnd(4096, "\n"), { flag: "r+" });
}
