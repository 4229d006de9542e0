/** Starts `litectl console` as a process, starts a browser, and fills a store with test keys. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { accessSync, constants } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { type Browser, chromium } from "playwright-core";
import { mapConcurrently } from "../../src/base/async/map-concurrently.js";
import { createClient, op, type PutOptions } from "../../src/client/index.js";
import { litectl, type Program } from "../support/member.js";

export interface RunningConsole extends AsyncDisposable {
  /** The console's URL, including the secret after the #. */
  readonly address: string;
  /** The URL without the secret. */
  readonly origin: string;
  readonly secret: string;
}

/** Starts the console, or rejects with its output if it exits. If `endpoint` is empty, it uses the contexts in the `configHome` folder. */
export async function startConsole(
  endpoint: string,
  flags: readonly string[] = [],
  configHome?: string,
  program: Program = litectl,
): Promise<RunningConsole> {
  const args = [
    ...program.args,
    ...(endpoint === "" ? [] : ["--endpoints", endpoint]),
    "console",
    "--no-open",
    "--link-port=0",
    // On a busy machine, a TLS handshake and a password check can take longer than the default of 2 s.
    "--dial-timeout=30s",
    ...flags,
  ];
  // Isolates the console from the developer's own contexts and favourites.
  const home = configHome ?? (await mkdtemp(join(tmpdir(), "litecd-console-")));
  const env = { ...process.env, XDG_CONFIG_HOME: home, XDG_STATE_HOME: home };
  const child = spawn(program.command, args, { env, stdio: ["ignore", "pipe", "pipe"] });
  const closed = once(child, "close").then(async () => configHome ?? (await rm(home, { recursive: true })));
  let output = "";
  const address = await new Promise<string>((resolve, reject) => {
    const read = (chunk: Buffer): void => {
      output += chunk.toString();
      const found = /^https?:\S+(?=\n)/m.exec(output)?.[0];
      if (found !== undefined) resolve(found);
    };
    child.stdout.on("data", read);
    child.stderr.on("data", read);
    child.once("close", () => reject(new Error(output)));
  });
  const [, origin = "", secret = ""] = /^(.*?)\/(?:\?.*)?#([\w-]+)/.exec(address) ?? [];
  return {
    address,
    origin,
    secret,
    [Symbol.asyncDispose]: async () => {
      child.kill("SIGINT");
      await closed;
    },
  };
}

/** A full Chromium or Chrome, used by the benchmark. Undefined if none is installed. */
export const fullBrowserFile = findProgram(["chromium", "chromium-browser", "google-chrome"]);

/** Tests prefer the headless shell, which needs less than half the CPU time. */
export const browserFile = findProgram(["chromium-headless-shell"]) ?? fullBrowserFile;

function findProgram(names: readonly string[]): string | undefined {
  return (process.env["PATH"] ?? "")
    .split(delimiter)
    .flatMap((folder) => names.map((name) => join(folder, name)))
    .find(isProgram);
}

function isProgram(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** The caller closes the browser. The sandbox is off because it does not work as root, and only our own pages are loaded. */
export function startBrowser(file = browserFile): Promise<Browser> {
  return chromium.launch({ executablePath: file ?? "chromium", args: ["--no-sandbox"] });
}

export const levelKeys = 50_000;
const folders = 500;
const keysInFolder = 100;
const perTransaction = 125;

/** Writes 100 000 keys: half directly under `all/`, and the rest under 500 other prefixes. */
export async function fill(endpoint: string): Promise<void> {
  const inLevel = Array.from({ length: levelKeys }, (_, at) => `all/${String(at).padStart(6, "0")}`);
  const inFolders = Array.from({ length: folders * keysInFolder }, (_, at) => {
    return `folder-${String(Math.floor(at / keysInFolder)).padStart(3, "0")}/${at % keysInFolder}`;
  });
  await putAll(endpoint, [...inLevel, ...inFolders]);
}

/** Puts each key with the value "the value of KEY". */
export async function putAll(endpoint: string, keys: readonly string[], options: PutOptions = {}): Promise<void> {
  await using client = createClient({ endpoints: endpoint });
  const starts = Array.from({ length: Math.ceil(keys.length / perTransaction) }, (_, at) => at * perTransaction);
  await mapConcurrently(starts, (at) => {
    return client.txn({
      then: keys.slice(at, at + perTransaction).map((key) => op.put(key, `the value of ${key}`, options)),
    });
  });
}
