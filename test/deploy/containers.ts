/** Stands in for a container engine: runs the image's commands in network and mount namespaces, with volumes and a read-only root. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import type { Bundle } from "../../src/certificates/bundle.js";
import { litecd, litectl } from "../support/member.js";
import { type Machine, type MachineProcess, Network, type Outcome } from "../support/network/namespaces.js";

export interface Mount {
  readonly volume: string;
  /** A directory in /var/lib. */
  readonly path: string;
  readonly isReadOnly: boolean;
}

export interface ContainerSpec {
  readonly hostNames: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly mounts: readonly Mount[];
}

export interface Container {
  /** Starts the image's entry point with these arguments. */
  start(args: readonly string[]): MachineProcess;
  exec(argv: readonly string[]): Promise<Outcome>;
  remove(): Promise<void>;
}

const dockerfile = readFileSync(new URL("../../deploy/Dockerfile", import.meta.url), "utf8");
const workingDirectory = /^WORKDIR (.*)/m.exec(dockerfile)?.[1] ?? "";

/** Returns the output of a command that must succeed. */
export async function succeeded(command: Promise<Outcome>): Promise<string> {
  const { code, stdout, stderr } = await command;
  expect(code, stderr).toBe(0);
  return stdout;
}

export class Engine implements AsyncDisposable {
  readonly #network: Network;
  readonly #operator: Machine;
  readonly #directory = mkdtempSync(join(tmpdir(), "litecd-containers-"));
  readonly #hosts = new Map<string, string>();
  readonly #started: MachineProcess[] = [];
  #containers = 0;

  private constructor(network: Network, operator: Machine) {
    this.#network = network;
    this.#operator = operator;
    for (const { name, command, args } of [litecd, litectl]) {
      const script = `#!/bin/sh\nexec ${[command, ...args].map((word) => `'${word}'`).join(" ")} "$@"\n`;
      writeFileSync(join(this.volume("bin"), name), script, { mode: 0o755 });
    }
  }

  static async create(): Promise<Engine> {
    const network = await Network.create();
    return new Engine(network, await network.machine("10.0.0.254"));
  }

  /** Returns a volume's directory, creating it if needed. */
  volume(name: string): string {
    mkdirSync(join(this.#directory, name), { recursive: true });
    return join(this.#directory, name);
  }

  deleteVolume(name: string): void {
    rmSync(this.volume(name), { recursive: true });
  }

  /** Creates a container. Each gets a new IP address, as on a real engine. */
  async container({ hostNames, env, mounts }: ContainerSpec): Promise<Container> {
    const machine = await this.#network.machine(`10.0.0.${++this.#containers}`);
    const mount = (...args: string[]): Promise<string> => succeeded(machine.run(["mount", ...args]));
    await mount("--types=tmpfs", "none", "/var/lib");
    for (const { volume, path, isReadOnly } of mounts) {
      await mount("--mkdir", `--options=bind,${isReadOnly ? "ro" : "rw"}`, this.volume(volume), path);
    }
    // With "bind", this affects only the machine's own mount namespace.
    await mount("--options=remount,bind,ro", "/");
    for (const name of hostNames) this.#hosts.set(name, machine.address);
    this.#network.setHosts(Object.fromEntries(this.#hosts));
    const options = { env: { ...env, PATH: `${this.volume("bin")}:${process.env["PATH"]}` }, cwd: workingDirectory };
    return {
      start: (args) => {
        const started = machine.spawn(["litecd", ...args], options);
        this.#started.push(started);
        return started;
      },
      exec: (argv) => machine.run(argv, options),
      remove: () => machine.remove(),
    };
  }

  /** Returns a function that runs litectl on the operator's machine, with the credentials of a bundle. */
  client(bundle: string, host: string): (...args: string[]) => Promise<string> {
    const { ca, cert, key } = JSON.parse(bundle) as Bundle;
    const cwd = this.volume("operator");
    const flags = Object.entries({ cacert: ca, cert, key }).map(([name, pem]) => {
      writeFileSync(join(cwd, name), pem, { mode: 0o600 });
      return `--${name}=${name}`;
    });
    const command = [join(this.volume("bin"), "litectl"), ...flags, `--endpoints=https://${host}:2379`];
    return (...args) =>
      succeeded(this.#operator.run([...command, "--dial-timeout=30s", "--command-timeout=30s", ...args], { cwd }));
  }

  /** Repeats a command until it succeeds. A failure includes the members' logs. */
  async until(command: () => Promise<Outcome>): Promise<void> {
    try {
      await expect.poll(async () => (await command()).code, { timeout: 90_000, interval: 250 }).toBe(0);
    } catch (cause) {
      throw new Error(this.#started.map((started) => started.output().slice(-2000)).join("\n"), { cause });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#network[Symbol.asyncDispose]();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/** Returns the ID of each voter, keyed by its name, from the output of `member list`. */
export function parseVoters(list: string): Record<string, string> {
  const rows = list.split("\n").map((line) => line.split(", "));
  return Object.fromEntries(rows.filter((row) => row.at(-1) === "false").map(([id = "", , name = ""]) => [name, id]));
}
