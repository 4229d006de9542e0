/** Starts a real S3 server on loopback with an empty bucket: Garage, which is the cheaper one to run, or MinIO. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { AwsClient } from "aws4fetch";
import { freePorts } from "../free-ports.js";
import { isInPath } from "../programs.js";
import { cacheDirectory } from "../settings.js";

export type S3Program = "garage" | "minio";

/** The variables that direct litecd and litectl to a server. */
export type S3Variables = Readonly<
  Record<"AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" | "AWS_REGION" | "AWS_ENDPOINT_URL_S3", string>
>;

export interface S3Server {
  /** `http://127.0.0.1:PORT` */
  readonly endpoint: string;
  readonly env: S3Variables;
  /** Returns `s3://BUCKET/PREFIX`. The endpoint comes from `env`. */
  url(prefix: string): string;
  /** Sends a signed request, for tests that inspect or prepare the bucket. `path` follows the bucket's name. */
  request(method: string, path: string): Promise<Response>;
  stop(): Promise<void>;
}

const bucket = "backups";
const region = "us-east-1";

/** Looks in PATH and where `.ci/programs` installs the server. */
function findProgram(program: S3Program): string | undefined {
  const cached = join(cacheDirectory, program, "bin", program);
  if (isInPath(program)) return program;
  return existsSync(cached) ? cached : undefined;
}

/** Tests that need the server are skipped without it. */
export function hasS3Server(program: S3Program = "garage"): boolean {
  return findProgram(program) !== undefined;
}

export async function startS3Server(
  program: S3Program = "garage",
  minioEnv: NodeJS.ProcessEnv = {},
): Promise<S3Server> {
  const path = findProgram(program);
  if (path === undefined) throw new Error(`${program} is not installed: run .ci/programs`);
  const directory = await mkdtemp(join(tmpdir(), "litecd-s3-"));
  const [port = 0, rpcPort = 0] = await freePorts(2);
  const endpoint = `http://127.0.0.1:${port}`;
  // Garage accepts only keys of this form.
  const accessKeyId = `GK${randomBytes(12).toString("hex")}`;
  const secretAccessKey = randomBytes(32).toString("hex");
  const client = new AwsClient({ accessKeyId, secretAccessKey, region, service: "s3", retries: 0 });
  const request = (method: string, rest: string): Promise<Response> =>
    client.fetch(`${endpoint}/${bucket}${rest}`, { method });
  const setup = { path, directory, port, rpcPort, accessKeyId, secretAccessKey };
  const { child, prepare } = await (program === "garage" ? startGarage(setup) : startMinio(setup, minioEnv));
  let log = "";
  child.stderr?.on("data", (chunk) => {
    log = `${log}${chunk}`.slice(-4000);
  });
  const closed = once(child, "close").catch(() => {});
  const kill = (): void => void child.kill("SIGKILL");
  process.once("exit", kill);
  const stop = async (): Promise<void> => {
    process.off("exit", kill);
    kill();
    await closed;
    await rm(directory, { recursive: true, force: true });
  };
  const untilSuccess: UntilSuccess = async (attempt) => {
    for (const deadline = performance.now() + 60_000; ; await sleep(25)) {
      try {
        return await attempt();
      } catch (error) {
        if (child.exitCode === null && performance.now() < deadline) continue;
        throw new Error(`${program} did not start: ${log}`, { cause: error });
      }
    }
  };
  try {
    await prepare?.(untilSuccess);
    await untilSuccess(async () => {
      const response = await request("PUT", "");
      const text = await response.text();
      if (!response.ok && !text.includes("BucketAlreadyOwnedByYou")) throw new Error(text);
    });
  } catch (error) {
    await stop();
    throw error;
  }
  const env = {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_REGION: region,
    AWS_ENDPOINT_URL_S3: endpoint,
  };
  return { endpoint, env, url: (prefix) => `s3://${bucket}/${prefix}`, request, stop };
}

type UntilSuccess = <T>(attempt: () => Promise<T>) => Promise<T>;

interface Setup {
  readonly path: string;
  readonly directory: string;
  readonly port: number;
  readonly rpcPort: number;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

interface Started {
  readonly child: ChildProcess;
  readonly prepare?: (untilSuccess: UntilSuccess) => Promise<void>;
}

async function startGarage({ path, directory, port, rpcPort, accessKeyId, secretAccessKey }: Setup): Promise<Started> {
  const config = join(directory, "garage.toml");
  const settings = [
    `metadata_dir = ${JSON.stringify(join(directory, "metadata"))}`,
    `data_dir = ${JSON.stringify(join(directory, "data"))}`,
    'db_engine = "sqlite"',
    "replication_factor = 1",
    'compression_level = "none"',
    `rpc_bind_addr = "127.0.0.1:${rpcPort}"`,
    `rpc_public_addr = "127.0.0.1:${rpcPort}"`,
    `rpc_secret = "${randomBytes(32).toString("hex")}"`,
    "[s3_api]",
    `s3_region = "${region}"`,
    `api_bind_addr = "127.0.0.1:${port}"`,
  ];
  await writeFile(config, settings.join("\n"));
  const env = { PATH: process.env["PATH"], GARAGE_CONFIG_FILE: config, RUST_LOG: "error" };
  const garage = async (...args: string[]): Promise<string> => (await promisify(execFile)(path, args, { env })).stdout;
  return {
    child: spawn(path, ["server"], { env, stdio: ["ignore", "ignore", "pipe"] }),
    async prepare(untilSuccess) {
      await untilSuccess(() => garage("status"));
      const node = (await garage("node", "id", "--quiet")).slice(0, 16);
      await garage("layout", "assign", "--zone", "test", "--capacity", "100G", node);
      await garage("layout", "apply", "--version", "1");
      await garage("key", "import", "--yes", accessKeyId, secretAccessKey);
      await garage("key", "allow", "--create-bucket", accessKeyId);
    },
  };
}

async function startMinio(
  { path, directory, port, accessKeyId, secretAccessKey }: Setup,
  more: NodeJS.ProcessEnv,
): Promise<Started> {
  const data = join(directory, "data");
  await mkdir(data);
  const env = {
    PATH: process.env["PATH"],
    HOME: directory,
    MINIO_ROOT_USER: accessKeyId,
    MINIO_ROOT_PASSWORD: secretAccessKey,
    MINIO_SITE_REGION: region,
    MINIO_BROWSER: "off",
    MINIO_UPDATE: "off",
    ...more,
  };
  const args = ["server", "--quiet", "--address", `127.0.0.1:${port}`, data];
  return { child: spawn(path, args, { env, stdio: ["ignore", "ignore", "pipe"] }) };
}
