/**
 * Long-running (resident) litectl and litecd for replays, because starting Node takes ten times as long as most commands. The test process
 * runs the short commands that litectl_stub.py forwards, one at a time. For other commands, litectl_stub.py executes litectl itself. The members started
 * through litecd_stub.py share one process.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { inspect } from "node:util";
import { litectlBytes } from "../cli/captured.js";
import { python } from "../support/programs.js";
import { startResident } from "../support/resident-litecd.js";

export interface Resident extends AsyncDisposable {
  /** Command to run in place of the program, split as a shell would. The program's arguments are appended. */
  readonly command: string;
}

/** Starts the resident litectl. `program` is the real litectl command, used for commands that need their own process. */
export function residentLitectl(program: string): Promise<Resident> {
  let last = Promise.resolve();
  // Commands run one at a time because each uses this process's standard streams and environment.
  const enqueue = (socket: Socket): void => {
    last = last.then(() => runCommand(socket)).catch((error: unknown) => void socket.end(`255 0\n${inspect(error)}`));
  };
  return listenForStub(enqueue, "litectl_stub.py", `${program} --`);
}

/** Starts the resident litecd. Each member runs until the stub process that requested it exits. */
export function residentLitecd(): Promise<Resident> {
  return listenForStub(serve, "litecd_stub.py");
}

/** Listens on a Unix socket. The returned command runs `script` with the socket path, followed by `extraArgs`. */
async function listenForStub(
  onConnection: (socket: Socket) => void,
  script: string,
  extraArgs = "",
): Promise<Resident> {
  const directory = await mkdtemp(join(tmpdir(), "litecd-resident-"));
  const path = join(directory, "socket");
  const server = createServer({ allowHalfOpen: true }, onConnection);
  await new Promise<void>((resolve) => server.listen(path, resolve));
  return {
    command: `${python()} -I -S ${fileURLToPath(new URL(script, import.meta.url))} ${path} ${extraArgs}`,
    async [Symbol.asyncDispose]() {
      await new Promise((resolve) => server.close(resolve));
      await rm(directory, { recursive: true, force: true });
    },
  };
}

/** Starts a member with the flags that litecd_stub.py sends, and streams the member's log back. */
function serve(socket: Socket): void {
  socket.once("data", (request) => {
    const member = startResident(request.toString().trimEnd().split("\0"));
    member.stderr?.on("data", (log: Buffer) => void socket.write(log));
    member.once("close", () => socket.end());
    // On SIGTERM the stub half-closes the socket. On SIGKILL the socket closes completely.
    for (const event of ["end", "close"]) socket.once(event, () => member.kill("SIGTERM"));
  });
  socket.on("error", () => undefined);
}

/** Runs one litectl command. litectl_stub.py documents the request and response formats. */
async function runCommand(socket: Socket): Promise<void> {
  const [directory = "", count, ...words] = (await readRequest(socket)).split("\0");
  const argv = words.slice(0, Number(count));
  const env = words
    .slice(Number(count))
    .map((pair) => [pair.slice(0, pair.indexOf("=")), pair.slice(pair.indexOf("=") + 1)]);
  const previousDirectory = process.cwd();
  process.chdir(directory);
  try {
    const { exitCode, stdout, stderr } = await litectlBytes(argv, Object.fromEntries(env));
    socket.end(Buffer.concat([Buffer.from(`${exitCode} ${stdout.length}\n`), stdout, stderr]));
  } finally {
    process.chdir(previousDirectory);
  }
}

/** Reads until the peer half-closes the socket. Node's stream consumers would also close the writable side. */
function readRequest(socket: Socket): Promise<string> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    socket.on("data", (chunk) => chunks.push(chunk));
    socket.once("end", () => resolve(Buffer.concat(chunks).toString()));
    socket.once("error", reject);
  });
}
