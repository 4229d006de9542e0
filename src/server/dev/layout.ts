/** Directories and ports of a development cluster. A cluster with persistent data reuses its ports. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { makeDirectories } from "../../base/files/directories.js";
import type { DevConfig } from "../config/config.js";

export interface DevMember {
  readonly name: string;
  readonly dataDir: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
}

export interface DevLayout {
  readonly directory: string;
  /** Whether the directory remains after the cluster stops. */
  readonly persistent: boolean;
  readonly members: readonly DevMember[];
}

/** Thrown if the development cluster cannot start with the given settings. */
export class DevRefused extends Error {
  override readonly name = "DevRefused";
  readonly reason = "dev";
}

/** Holds the cluster's ports, in its directory. A restart must reuse them, because the members have stored each other's peer URLs. */
const portsFile = "dev.json";
const host = "127.0.0.1";

/** Creates the directory and chooses the ports. Throws DevRefused if the directory holds a different cluster or a port is in use. */
export async function createLayout(
  config: DevConfig,
  isTaken: (port: number) => Promise<boolean> = hasListener,
): Promise<DevLayout> {
  const { memberCount, portBase, dataDir } = config;
  const persistent = dataDir !== undefined;
  const directory = persistent ? resolve(dataDir) : mkdtempSync(join(tmpdir(), "litecd-dev-"));
  if (persistent) makeDirectory(directory);
  const saved = persistent ? readSavedPorts(directory) : undefined;
  if (persistent && saved === undefined && existsSync(join(directory, "member"))) {
    throw new DevRefused(
      `${directory} is the data directory of a regular member, not of a --dev cluster; ` +
        "run without --dev, or use another directory",
    );
  }
  if (saved !== undefined) assertSameCluster(directory, saved, config);
  const ports = saved ?? (await choosePorts(2 * memberCount, portBase));
  const taken = await findPortInUse(ports, isTaken);
  if (taken !== undefined) {
    if (!persistent) rmSync(directory, { recursive: true });
    const advice = saved === undefined ? "choose other ports with --dev-port" : "use another directory with --data-dir";
    throw new DevRefused(
      `port ${taken} is in use (this cluster may already be running): stop the program that uses the port, or ${advice}`,
    );
  }
  if (persistent && saved === undefined)
    writeFileSync(join(directory, portsFile), `${JSON.stringify({ ports })}\n`, { mode: 0o600 });
  const members = Array.from({ length: memberCount }, (_, at) => memberAt(directory, ports, at));
  return { directory, persistent, members };
}

function makeDirectory(directory: string): void {
  try {
    makeDirectories(directory, 0o700);
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if (!["EEXIST", "ENOTDIR"].includes(code)) throw error;
    throw new DevRefused(`failed to create --data-dir ${directory}: part of the path is a file`);
  }
}

function memberAt(directory: string, ports: readonly number[], at: number): DevMember {
  const name = `m${at + 1}`;
  const [clientUrl, peerUrl] = [ports[2 * at], ports[2 * at + 1]].map((port) => `http://${host}:${port}`);
  return { name, dataDir: join(directory, name), clientUrl: clientUrl ?? "", peerUrl: peerUrl ?? "" };
}

function readSavedPorts(directory: string): readonly number[] | undefined {
  const path = join(directory, portsFile);
  if (!existsSync(path)) return undefined;
  const { ports } = JSON.parse(readFileSync(path, "utf8")) as { readonly ports?: number[] };
  if (!Array.isArray(ports) || !ports.every(Number.isInteger))
    throw new DevRefused(`${path} does not contain a valid list of ports`);
  return ports;
}

function assertSameCluster(directory: string, ports: readonly number[], { memberCount, portBase }: DevConfig): void {
  const count = ports.length / 2;
  if (count !== memberCount)
    throw new DevRefused(`${directory} holds a ${count}-member cluster, but --dev is ${memberCount}`);
  if (portBase !== 0 && ports[0] !== portBase) {
    throw new DevRefused(`${directory} holds a cluster whose first port is ${ports[0]}, but --dev-port is ${portBase}`);
  }
}

/**
 * Returns consecutive ports from `portBase`, or free ports if `portBase` is 0. Each free port stays bound until all are found, so that no
 * port is returned twice.
 */
export async function choosePorts(count: number, portBase = 0): Promise<readonly number[]> {
  if (portBase !== 0) return Array.from({ length: count }, (_, at) => portBase + at);
  const servers = await Promise.all(Array.from({ length: count }, () => listen(0)));
  const ports = servers.map((server) => (server.address() as { readonly port: number }).port);
  await Promise.all(servers.map((server) => new Promise((done) => server.close(done))));
  return ports;
}

async function findPortInUse(ports: readonly number[], isTaken: (port: number) => Promise<boolean>) {
  const inUse = await Promise.all(ports.map(isTaken));
  return ports.find((_, at) => inUse[at]);
}

async function hasListener(port: number): Promise<boolean> {
  try {
    const server = await listen(port);
    await new Promise((done) => server.close(done));
    return false;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return true;
    throw error;
  }
}

/** Listens on a loopback port. Port 0 picks a free port. */
function listen(port: number): Promise<Server> {
  return new Promise((done, reject) => {
    const server = createServer();
    server.once("error", reject);
    server.listen(port, host, () => done(server));
  });
}
