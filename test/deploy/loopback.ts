/** Runs the members that a file in deploy/ describes, with local ports and directories. */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../support/free-ports.js";
import { litecd } from "../support/member.js";

/** A member's flags and environment variables, as written in the file. */
export interface MemberSpec {
  /** The host name that the other members use for this member. */
  readonly host: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

export interface Running extends AsyncDisposable {
  /** Each member's client endpoint, as "host:port". */
  readonly endpoints: readonly string[];
}

const ready = "ready to serve client requests";

/** Starts all members with the file's flags, substituting hosts, ports and directories. Resolves when all are ready. */
export async function startMembers(members: readonly MemberSpec[], dataRoot: string): Promise<Running> {
  const directory = await mkdtemp(join(tmpdir(), "litecd-deploy-"));
  const ports = await freePorts(2 * members.length);
  const localPort = (host: string, port: string): number | undefined =>
    ports[2 * members.findIndex((member) => member.host === host) + (port === "2380" ? 1 : 0)];
  const children: ChildProcess[] = [];
  const dispose = async (): Promise<void> => {
    await Promise.all(children.map(end));
    await rm(directory, { recursive: true, force: true });
  };
  try {
    const starts = members.map(({ host, args, env }) => {
      const localize = (text: string): string =>
        text
          .replaceAll(dataRoot, join(directory, host))
          .replaceAll(/([\w.-]+):(2379|2380)/g, (_whole, name: string, port: string) => {
            return `127.0.0.1:${localPort(name === "0.0.0.0" ? host : name, port)}`;
          });
      const localEnv = Object.fromEntries(Object.entries(env).map(([name, value]) => [name, localize(value)]));
      const child = spawn(litecd.command, [...litecd.args, ...args.map(localize)], {
        env: { PATH: process.env["PATH"], ...localEnv },
        stdio: ["ignore", "ignore", "pipe"],
      });
      children.push(child);
      return waitUntilReady(child);
    });
    await Promise.all(starts);
  } catch (error) {
    await dispose();
    throw error;
  }
  const endpoints = members.map(({ host }) => `127.0.0.1:${localPort(host, "2379")}`);
  return { endpoints, [Symbol.asyncDispose]: dispose };
}

function waitUntilReady(child: ChildProcess): Promise<void> {
  let log = "";
  return new Promise((resolve, reject) => {
    child.stderr?.on("data", (chunk: Buffer) => {
      log += chunk.toString();
      if (log.includes(ready)) resolve();
    });
    child.once("exit", () => reject(new Error(`the member exited: ${log}`)));
  });
}

async function end(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = new Promise((resolve) => child.once("exit", resolve));
  child.kill("SIGKILL");
  await gone;
}
