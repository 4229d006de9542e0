/** The third-party gRPC libraries under test: how to detect each one, and how to build and start its client program. */
import { execFile, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { copyFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { isInPath } from "../support/programs.js";
import { cacheDirectory } from "../support/settings.js";

export interface Language {
  readonly library: string;
  /** Why the library is unavailable, or undefined if it is installed. */
  readonly missing: string | undefined;
  /** Builds the program in `directory`, if necessary, and returns the command that starts it. */
  build(directory: string): Promise<readonly string[]>;
}

/** Returns a skip reason if `program` is not in the PATH or `path` does not exist. */
function findMissing(program: string, path: string): string | undefined {
  if (!isInPath(program)) return `${program} is not in the PATH`;
  return existsSync(path) ? undefined : `${path} does not exist`;
}

const sourcePath = (name: string): string => fileURLToPath(new URL(`callers/${name}`, import.meta.url));

const grpcJs: Language = {
  library: "grpc-js",
  missing: undefined,
  build: () => Promise.resolve([process.execPath, sourcePath("caller.mjs")]),
};

const python = "/usr/bin/python3";
const grpcio: Language = {
  library: "grpcio",
  missing: spawnSync(python, ["-c", "import grpc"]).status === 0 ? undefined : `${python} cannot import grpc`,
  build: () => Promise.resolve([python, "-B", sourcePath("caller.py")]),
};

const jars = "/usr/share/java";
const jarNames = [
  ...["api", "context", "core", "netty", "stub"].map((part) => `grpc-${part}`),
  ...["buffer", "codec", "codec-http", "codec-http2", "common", "handler", "resolver", "transport"].map(
    (part) => `netty-${part}`,
  ),
  "guava",
  "perfmark-api",
].map((name) => join(jars, `${name}.jar`));
const grpcJava: Language = {
  library: "grpc-java",
  missing: jarNames.map((path) => findMissing("javac", path)).find((missing) => missing !== undefined),
  // `java` compiles a single-file program at launch.
  build: () => Promise.resolve(["java", "-cp", jarNames.join(":"), sourcePath("Caller.java")]),
};

const goPath = "/usr/share/gocode";
const grpcGo: Language = {
  library: "grpc-go",
  missing: findMissing("go", `${goPath}/src/google.golang.org/grpc`),
  build: async (directory) => {
    const program = join(directory, "caller");
    const env = { ...process.env, GO111MODULE: "off", GOPATH: goPath, GOCACHE: join(directory, "go-cache") };
    await promisify(execFile)("go", ["build", "-o", program, sourcePath("caller.go")], { env });
    return [program];
  },
};

const crates = join(cacheDirectory, "crates");
const tonic: Language = {
  library: "tonic",
  missing: findMissing("cargo", crates),
  build: async (directory) => {
    for (const name of ["Cargo.toml", "caller.rs"]) await copyFile(sourcePath(`tonic/${name}`), join(directory, name));
    const offline = ['source.crates-io.replace-with="debian"', `source.debian.directory=${JSON.stringify(crates)}`];
    const args = ["build", "--offline", ...offline.flatMap((setting) => ["--config", setting])];
    await promisify(execFile)("cargo", args, { cwd: directory });
    return [join(directory, "target/debug/caller")];
  },
};

/** The `compiled` programs need at least 30 s of CPU time to build. */
export const languages = { quick: [grpcJs, grpcio, grpcJava], compiled: [grpcGo, tonic] } as const;
