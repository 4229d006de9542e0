/** Finds and signals the processes of a command that runs under a lock, also after litectl itself is killed or suspended. */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";

/** Returns a file of /proc, or "" if the process is gone or belongs to another user. */
function readProc(pid: string, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, "latin1");
  } catch {
    return "";
  }
}

/**
 * Returns a function that lists the live processes of a command: its descendants, and the orphans that have `marker` in their environment
 * or were listed before. `root` is the command's process ID, negated if the command has its own session. Only Linux lists more than `root`.
 */
export function trackProcesses(root: number, marker: string): () => number[] {
  // Even on Linux, /proc may be missing or belong to another PID namespace.
  if (!readProc("self", "stat").startsWith(`${process.pid} `)) return () => [root].filter((pid) => sendSignal(pid, 0));
  const leader = String(Math.abs(root));
  // The start time distinguishes a process from a later one with the same ID.
  const known = new Map([[leader, statOf(leader)[19]]]);
  return () => {
    const all = readdirSync("/proc").flatMap((pid) => (/^\d+$/.test(pid) ? [{ pid, stat: statOf(pid) }] : []));
    const live = all.filter(({ stat }) => stat.length > 1 && stat[0] !== "Z");
    const isOwn = ({ pid, stat }: (typeof live)[number]): boolean =>
      known.get(pid) === stat[19] || stat[3] === leader || readProc(pid, "environ").includes(marker);
    const found = new Set(live.filter(isOwn));
    for (const { pid, stat } of found) {
      known.set(pid, stat[19]);
      for (const other of live) if (other.stat[1] === pid) found.add(other);
    }
    return Array.from(found, ({ pid }) => Number(pid));
  };
}

/** Returns the fields of proc_pid_stat(5) after the name: state, parent, group, session, terminal, foreground group, and so on. */
export function statOf(pid: string): string[] {
  return readProc(pid, "stat")
    .replace(/^.*\) /s, "")
    .split(" ");
}

/** Returns false if the process is gone or belongs to another user. */
export function sendSignal(pid: number, name: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, name);
  } catch {
    return false;
  }
}

/**
 * Each line "SECONDS ROOT" sets the timer, and an empty line cancels it. The command is killed when the timer fires or the input ends. The
 * search for the marker is repeated, because a process may fork before it is killed.
 */
const watchdogScript = `exec 3<&0
while read -r seconds next; do
  [ "$seconds" = off ] && exit
  root=$next
  sleep "$seconds" & timer=$!
  { read -r _ <&3; kill $timer; } &
  wait $timer && break
  wait
done
kill -KILL "$root"
for _ in 1 2 3; do kill -KILL $(grep -lF "$1" /proc/[0-9]*/environ | cut -d/ -f3); done
kill 0`;

/**
 * Starts a process that kills the command if litectl is killed, or is suspended for too long. The returned function sets the seconds until
 * then. The watchdog has its own session, so that Ctrl-Z and signals to litectl's process group do not reach it.
 */
export function startWatchdog(marker: string): (seconds: number | "off", root?: number) => void {
  const args = ["-c", watchdogScript, "litectl-watchdog", marker];
  const watchdog = spawn("/bin/sh", args, { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  // Without /bin/sh, only litectl itself stops the command.
  for (const emitter of [watchdog, watchdog.stdin]) emitter?.on("error", () => {});
  let cancel = "";
  return (seconds, root) => {
    watchdog.stdin?.write(`${cancel}${seconds} ${root ?? ""}\n`);
    cancel = "\n";
  };
}
