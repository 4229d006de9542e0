/**
 * `litecd --dev N`: starts and stops a local development cluster. Each member is a separate process, as in production, so a member can be
 * killed to test failover.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { shellQuote } from "../../base/text/shell-quote.js";
import type { DevConfig } from "../config/config.js";
import { createLayout, type DevLayout, type DevMember, DevRefused } from "./layout.js";

export interface DevOptions {
  readonly config: DevConfig;
  readonly program: DevProgram;
  /** Prints the summary of members and endpoints. */
  readonly print: (text: string) => void;
  /** Prints a log line of a member, or a notice that a member has exited. */
  readonly report: (line: string) => void;
  /** Resolves when shutdown is requested. */
  readonly shutdown: Promise<void>;
}

/** Runs the cluster until shutdown is requested or all members have exited. Rejects if the cluster fails to start. */
export async function runDev(options: DevOptions): Promise<void> {
  const startedMs = performance.now();
  const layout = await createLayout(options.config);
  const children = layout.members.map((member) =>
    startChild(options, member.name, buildFlags(options.config, layout, member)),
  );
  try {
    const ready = Promise.all(children.map((child) => child.ready)).then(() => "ready" as const);
    const outcome = await Promise.race([ready, options.shutdown]);
    if (outcome !== "ready") return;
    const tookMs = performance.now() - startedMs;
    options.print(describe(layout, { children, tookMs, leader: await findLeader(layout.members, options) }));
    await Promise.race([options.shutdown, watch(children, options)]);
  } finally {
    await stopAll(children);
    if (!layout.persistent) rmSync(layout.directory, { recursive: true, force: true });
  }
}

/** The first request loads the HTTP client and each member's JSON gateway, which takes seconds on a busy machine. */
const leaderMsMax = 10_000;
const leaderPollMs = 50;

/** Waits until a member reports itself as the leader. Returns undefined if none responds, after the timeout, or on shutdown. */
async function findLeader(members: readonly DevMember[], { shutdown }: DevOptions): Promise<DevMember | undefined> {
  const search = new AbortController();
  setTimeout(() => search.abort(), leaderMsMax).unref();
  void shutdown.then(() => search.abort());
  for (; ; await sleep(leaderPollMs)) {
    const statuses = await Promise.all(members.map((member) => fetchStatus(member, search.signal)));
    const at = statuses.findIndex((status) => status !== undefined && status.leader === status.header.member_id);
    if (at >= 0 || statuses.every((status) => status === undefined)) return members[at];
  }
}

/** The fields of the JSON gateway's status response that are used here. */
interface Status {
  readonly leader: string;
  readonly header: { readonly member_id: string };
}

async function fetchStatus({ clientUrl }: DevMember, signal: AbortSignal): Promise<Status | undefined> {
  try {
    const response = await fetch(`${clientUrl}/v3/maintenance/status`, { method: "POST", body: "{}", signal });
    return response.ok ? ((await response.json()) as Status) : undefined;
  } catch {
    // Ignore the failure. The status is needed only to mark the leader in the summary.
    return undefined;
  }
}

function buildFlags(config: DevConfig, { members }: DevLayout, member: DevMember): readonly string[] {
  const { name, dataDir, clientUrl, peerUrl } = member;
  const flags = {
    name,
    "data-dir": dataDir,
    "listen-client-urls": clientUrl,
    "advertise-client-urls": clientUrl,
    "listen-peer-urls": peerUrl,
    "initial-advertise-peer-urls": peerUrl,
    "initial-cluster": members.map((each) => `${each.name}=${each.peerUrl}`).join(","),
  };
  return [
    ...Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`),
    ...logFlags(config),
    ...config.memberFlags,
  ];
}

/**
 * Returns `--log-format=console` if stderr is a terminal and the user has not chosen a format. The members write to a pipe, so they cannot
 * detect the terminal themselves.
 */
function logFlags({ memberFlags }: DevConfig): readonly string[] {
  const isChosen = memberFlags.some((flag) => flag.startsWith("--log-format"));
  return process.stderr.isTTY && !isChosen ? ["--log-format=console"] : [];
}

interface Start {
  readonly children: readonly DevChild[];
  readonly tookMs: number;
  readonly leader: DevMember | undefined;
}

function describe({ directory, persistent, members }: DevLayout, { children, tookMs, leader }: Start): string {
  const isAlone = members.length === 1;
  const lines = members.map((member, at) => {
    const role = member === leader && !isAlone ? ", the leader" : "";
    return `  ${member.name}  ${member.clientUrl}  (process ${children[at]?.pid}${role})`;
  });
  const endpoints = members.map(({ clientUrl }) => clientUrl).join(",");
  return [
    `${isAlone ? "One member is" : `${members.length} members are`} ready after ${Math.round(tookMs)} ms:`,
    ...lines,
    `export ETCDCTL_ENDPOINTS=${endpoints}`,
    `The data is in ${directory} and ${persistent ? "is kept on exit" : "is deleted on exit"}. Stop with Ctrl-C.`,
    "After exporting ETCDCTL_ENDPOINTS, run 'litectl console' to view the cluster in a browser.",
    "",
  ].join("\n");
}

/** Reports members that exit unexpectedly. Resolves when all have exited. */
async function watch(children: readonly DevChild[], { shutdown, report }: DevOptions): Promise<void> {
  let ending = false;
  void shutdown.then(() => (ending = true));
  await Promise.all(
    children.map(async ({ name, flags, exited }) => {
      const exitReason = await exited;
      if (!ending)
        report(`${name} exited (${exitReason}). To restart it:\n  litecd ${flags.map(shellQuote).join(" ")}`);
    }),
  );
}

/** Members that take longer than this to stop are killed. */
const stopMsMax = 10_000;

async function stopAll(children: readonly DevChild[]): Promise<void> {
  for (const child of children) child.signal("SIGTERM");
  const killTimer = setTimeout(() => children.forEach((child) => child.signal("SIGKILL")), stopMsMax);
  await Promise.all(children.map(({ exited }) => exited));
  clearTimeout(killTimer);
}

/** The command that starts a member, without the member's flags. */
export interface DevProgram {
  readonly command: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
}

interface DevChild {
  readonly name: string;
  readonly flags: readonly string[];
  readonly pid: number | undefined;
  /** Resolves when the member is ready. Rejects with DevRefused if it exits first. */
  readonly ready: Promise<void>;
  /** Resolves when the process exits, with a description of the exit code, signal or spawn error. */
  readonly exited: Promise<string>;
  signal(signal: "SIGTERM" | "SIGKILL"): void;
}

/** Starts a member as a child process. The child stops whenever its parent exits, even if the parent is killed. */
function startChild({ program, report }: DevOptions, name: string, flags: readonly string[]): DevChild {
  const child = spawn(program.command, [...program.args, ...flags], {
    env: program.env,
    // The member uses the IPC channel to report that it is ready and to detect that its parent has exited. stdin and stdout are unused.
    // They are pipes because "ignore" requires /dev/null.
    stdio: ["pipe", "pipe", "pipe", "ipc"],
    // Detach the child so that only the parent receives Ctrl-C. The parent then shuts the members down gracefully.
    detached: true,
  });
  child.stdin?.end();
  child.stdout?.resume();
  forwardLines(child, (line) => report(`${name} | ${line}`));
  const exited = new Promise<string>((resolve) => {
    child.once("error", (error) => resolve(error.message));
    child.once("close", (code, signal) => resolve(signal ?? `exit code ${code}`));
  });
  const ready = new Promise<void>((resolve, reject) => {
    child.on("message", (message) => {
      if (message === "ready") resolve();
    });
    void exited.then((exitReason) => reject(new DevRefused(`${name} failed to start: ${exitReason}`)));
  });
  return { name, flags, pid: child.pid, ready, exited, signal: (signal) => void child.kill(signal) };
}

function forwardLines(child: ChildProcess, onLine: (line: string) => void): void {
  let partialLine = "";
  child.stderr?.on("data", (chunk: Buffer) => {
    const lines = (partialLine + chunk.toString()).split("\n");
    partialLine = lines.pop() ?? "";
    for (const line of lines) onLine(line);
  });
}
