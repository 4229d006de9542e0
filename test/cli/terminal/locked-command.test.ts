/** Tests `lock` and `elect` as processes: input, signals, and the end of the command and its children when the lock is lost. */
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { lock } from "../../../src/client/concurrency/index.js";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/index.js";
import { cheapest, inShell, Member, onNode, type Program } from "../../support/member.js";
import { onTerminal, type Typing } from "../on-terminal.js";
import { serverTargets } from "../servers.js";

const runtimes = [{ runtime: "Node", ctl: onNode("litectl") }];
const binary = cheapest("litectl");
if (binary.command !== process.execPath) runtimes.push({ runtime: "the standalone binary", ctl: binary });
// The server does not affect how signals are handled, so etcd gets only one runtime.
const targets = serverTargets.flatMap((server) =>
  (server.name === "etcd" ? runtimes.slice(-1) : runtimes).map((runtime) => ({ ...server, ...runtime })),
);

interface Started {
  readonly child: ChildProcess;
  readonly stdout: () => string;
  /** Resolves when the process has exited and no other process has its output open. */
  readonly ended: Promise<{ code: number | string | null; stdout: string; stderr: string }>;
}

/** Starts a program without a controlling terminal. */
function start({ command, args }: Program, more: readonly string[], input = ""): Started {
  const child = spawn(command, [...args, ...more], { detached: true });
  onTestFinished(() => void child.kill("SIGKILL"));
  const output = { stdout: "", stderr: "" };
  for (const name of ["stdout", "stderr"] as const)
    child[name].on("data", (data: Buffer) => {
      output[name] += String(data);
    });
  child.stdin.on("error", () => {}).end(input);
  const ended: Started["ended"] = new Promise((resolve) => {
    child.on("close", (code, signal) => resolve({ code: code ?? signal, ...output }));
  });
  return { child, stdout: () => output.stdout, ended };
}

function isAlive(pid: string): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, "latin1"));
  } catch {
    return false;
  }
}

/** Prints five process IDs: a child, a grandchild without an environment, an orphan, an orphan in a new session, and the shell. */
const family = `sleep 300 & echo $!; env -i sh -c 'sleep 300 & echo $!; wait' &
  (sleep 300 & echo $!); (setsid sleep 300 & echo $!); echo $$; wait`;
const stubbornFamily = `trap "" TERM; ${family}`;
const idle = "echo ready; while :; do sleep 0.05; done 2>/dev/null";
const stopped = "so the command was stopped and may not have finished\n";

async function familyOf({ stdout }: Started): Promise<string[]> {
  await expect.poll(() => stdout().match(/\d+\n/g)?.length).toBe(5);
  return stdout().trim().split("\n");
}

const typed = (script: string, typings: readonly Typing[]) => onTerminal(["bash", "-c", script], { typings });

describe.runIf(process.platform === "linux").each(targets)("on $runtime with $name", ({ program, ctl }) => {
  // A resident member cannot be frozen.
  const server = program.name === "litecd" ? cheapest("litecd") : program;
  let member: Member;
  let client: EtcdClient;
  let name: string;

  beforeAll(async () => {
    member = await Member.create(server, ["--unsafe-no-fsync", "--bcrypt-cost=4"]);
    await member.start();
    client = createClient({ endpoints: member.endpoint });
  });
  afterAll(async () => {
    await client?.close();
    await member?.dispose();
  });
  beforeEach(() => {
    name = randomUUID();
  });

  const run = (args: readonly string[], endpoint = member.endpoint, input = ""): Started =>
    start(ctl, ["--endpoints", endpoint, ...args], input);
  const locked = (script: string, flags: readonly string[] = [], endpoint = member.endpoint): Started =>
    run(["lock", name, ...flags, "--", "sh", "-c", script], endpoint);
  const inScript = (): string => `${inShell(ctl)} --endpoints ${member.endpoint} lock ${name}`;
  const bash = (script: string): Started => start({ ...ctl, command: "bash", args: ["-c"] }, [script]);
  const queueLength = (): Promise<number> => client.count({ prefix: `${name}/` });
  const deleteKey = (): Promise<unknown> => client.delete({ prefix: `${name}/` });
  const revoke = async (): Promise<void> =>
    client.leases.revoke((await client.list({ prefix: `${name}/` })).kvs[0]?.lease ?? 0n);

  describe("input and output", () => {
    it("passes on a pipe, and leaves the input that the command does not read", async () => {
      const script = `printf 'a\\nb\\n' | { ${inScript()} -- sh -c 'read -r x; echo "in $x"'; cat; }`;
      expect(await bash(script).ended).toEqual({ code: 0, stdout: "in a\nb\n", stderr: "" });
    });

    it("gives the command blocking pipes", async () => {
      const flags = "sed -n 's/^flags:\\s*//p' /proc/self/fdinfo/0 /proc/self/fdinfo/1 /proc/self/fdinfo/2";
      const { stdout } = await bash(`: | ${inScript()} -- ${flags} 2>&1 | cat`).ended;
      const lines = stdout.trim().split("\n");
      expect(lines.map((octal) => Number.parseInt(octal, 8) & 0o4000)).toEqual([0, 0, 0]);
    });

    it("passes on all the input after a password", async () => {
      const data = randomBytes(200_000).toString("hex");
      const args = ["--user", "root", "lock", name, "--", "cat"];
      const { code, stdout } = await run(args, member.endpoint, `secret\n${data}`).ended;
      expect([code, stdout === `Password: \n${data}`]).toEqual([0, true]);
    });

    it("does not give the rest of a `litectl shell` script to the command", async () => {
      const script = `lock ${name} -- readlink /proc/self/fd/0\nput k v\n`;
      expect(await run(["shell"], member.endpoint, script).ended).toMatchObject({ code: 0, stdout: "/dev/null\nOK\n" });
    });
  });

  describe("a lost lock", () => {
    it.each([
      ["its lease is revoked", revoke],
      ["its key is deleted", deleteKey],
    ])("kills the command and its descendants if %s", async (_, lose) => {
      const holder = locked(stubbornFamily);
      const pids = await familyOf(holder);
      await lose();
      expect(await holder.ended).toMatchObject({ code: 1, stderr: `Error: the lock was lost, ${stopped}` });
      expect(pids.filter(isAlive)).toEqual([]);
    });

    it("sends SIGTERM first, and fails although the command then succeeds", async () => {
      const holder = locked(`trap "echo term; exit 0" TERM; ${idle}`);
      await expect.poll(holder.stdout).toBe("ready\n");
      await revoke();
      expect(await holder.ended).toMatchObject({ code: 1, stdout: "ready\nterm\n" });
    });

    it("fails if the key is deleted just before the command ends", async () => {
      const { code, stderr } = await locked(`${inShell(ctl)} --endpoints ${member.endpoint} del $ETCD_LOCK_KEY`).ended;
      expect([code, stderr]).toEqual([1, expect.stringContaining("the lock was lost")]);
    });

    it.each(["partitioned", "SIGKILL", "SIGSTOP"] as const)(
      "ends all processes before the next client gets the lock (%s)",
      async (fault) => {
        await using proxy = await startTcpProxy(`http://${member.endpoint}`);
        const holder = locked(stubbornFamily, ["--ttl=6"], proxy.endpoint);
        const pids = await familyOf(holder);
        if (fault === "partitioned") {
          proxy.admit("refuse");
          proxy.cut();
        } else holder.child.kill(fault);
        await using _ = await lock(client, name);
        expect(pids.filter(isAlive)).toEqual([]);
        holder.child.kill("SIGCONT");
        expect((await holder.ended).code).toBe(fault === "SIGKILL" ? fault : 1);
      },
    );

    it("stops the command if the server is frozen", async () => {
      const holder = locked(family, ["--ttl=4"]);
      const pids = await familyOf(holder);
      member.signal("SIGSTOP");
      onTestFinished(() => member.signal("SIGCONT"));
      expect(await holder.ended).toMatchObject({ code: 1, stderr: expect.stringContaining(stopped) as string });
      expect(pids.filter(isAlive)).toEqual([]);
    });

    it("lets the command run beyond the TTL, and through a lost connection", async () => {
      await using proxy = await startTcpProxy(`http://${member.endpoint}`);
      const holder = locked("echo ready; sleep 7", ["--ttl=6"], proxy.endpoint);
      await expect.poll(holder.stdout).toBe("ready\n");
      proxy.cut();
      expect(await holder.ended).toEqual({ code: 0, stdout: "ready\n", stderr: "" });
    });

    it.each([
      [["lock"], "session expired"],
      [["elect", "me"], "elect: session expired"],
    ])("ends %j without a command if its key is deleted", async ([command = "", ...rest], message) => {
      const holder = run([command, name, ...rest]);
      await expect.poll(holder.stdout).toContain(name);
      await deleteKey();
      expect(await holder.ended).toMatchObject({ code: 1, stderr: `Error: ${message}\n` });
    });
  });

  describe("signals", () => {
    it("passes on each signal, and holds the lock until the command exits", async () => {
      const names = ["USR1", "USR2", "INT", "QUIT", "TERM"] as const;
      const traps = names.map((each) => `trap "echo ${each}" ${each};`).join(" ");
      const holder = locked(`ulimit -c 0; ${traps} ${idle}`);
      await expect.poll(holder.stdout).toBe("ready\n");
      for (const each of [...names, "TERM"] as const) {
        const before = holder.stdout();
        holder.child.kill(`SIG${each}`);
        await expect.poll(holder.stdout).toBe(`${before}${each}\n`);
      }
      expect(await queueLength()).toBe(1);
      await revoke();
      expect((await holder.ended).stderr).toBe(`Error: the lock was lost, ${stopped}`);
    });

    it("ends the descendants of an interrupted command before it releases the lock", async () => {
      const holder = locked(`(trap "" TERM; ${family}) & trap "exit 7" TERM; wait`);
      const pids = await familyOf(holder);
      holder.child.kill("SIGTERM");
      await using _ = await lock(client, name);
      expect(pids.filter(isAlive)).toEqual([]);
      expect((await holder.ended).code).toBe(7);
    });

    it("leaves a daemon of a command that ends by itself", async () => {
      const { code, stdout } = await locked("sleep 300 >/dev/null 2>&1 & echo $!").ended;
      onTestFinished(() => void process.kill(Number(stdout)));
      expect([code, await queueLength(), isAlive(stdout.trim())]).toEqual([0, 0, true]);
    });

    it("does not start the command after a signal during the wait", async () => {
      await using _ = await lock(client, name);
      const waiter = locked("echo ran");
      await expect.poll(queueLength).toBe(2);
      waiter.child.kill("SIGTERM");
      expect(await waiter.ended).toEqual({ code: 1, stdout: "", stderr: "Error: context canceled\n" });
    });

    it.each(["frozen", "gone"])("ends after one signal if the server is %s", async (state) => {
      await using proxy = await startTcpProxy(`http://${member.endpoint}`);
      // These leases outlast the test's timeout, so their expiry cannot be what ends a process.
      const holders = [
        run(["lock", name, "--ttl=900"], proxy.endpoint),
        run(["lock", `${name}-2`, "--ttl=900", "--", "sh", "-c", `trap "exit 0" TERM; ${idle}`], proxy.endpoint),
        run(["elect", `${name}-3`, "me"], proxy.endpoint),
        run(["elect", `${name}-3`, "-l"], proxy.endpoint),
      ];
      for (const { stdout } of holders) await expect.poll(stdout).not.toBe("");
      const all = [...holders, locked("echo ran", ["--ttl=900"], proxy.endpoint)];
      await expect.poll(queueLength).toBe(2);
      if (state === "frozen") {
        member.signal("SIGSTOP");
        onTestFinished(() => member.signal("SIGCONT"));
      } else {
        proxy.admit("refuse");
        proxy.cut();
      }
      for (const { child } of all) child.kill("SIGTERM");
      await expect.poll(() => all.map(({ child }) => child.exitCode)).toEqual([0, 0, 0, 0, 1]);
      expect((await all[0]?.ended)?.stderr).toContain("others may wait until it expires in 900 s");
    });
  });

  describe("--wait", () => {
    it.each(["0", "300ms"])("%s exits with 75 if the lock is held, and leaves no key or lease", async (wait) => {
      await using _ = await lock(client, name);
      const leases = await client.leases.list();
      expect(await locked("echo ran", ["--wait", wait]).ended).toEqual({
        code: 75,
        stdout: "",
        stderr: expect.stringMatching(
          `^Error: the lock is held by another client: .+, pid ${process.pid}; raise --wait to wait longer\n$`,
        ),
      });
      expect(await queueLength()).toBe(1);
      expect(leases).toEqual(expect.arrayContaining(await client.leases.list()));
    });

    it("0 admits exactly one of several clients, and does not limit the command", async () => {
      const all = [1, 2, 3].map(() => locked(`trap "exit 0" TERM; ${idle}`, ["--wait=0"]));
      await expect.poll(() => all.filter(({ child }) => child.exitCode === 75).length).toBe(2);
      await expect.poll(() => all.map(({ stdout }) => stdout()).join("")).toBe("ready\n");
      for (const { child } of all) child.kill("SIGTERM");
      expect((await Promise.all(all.map(({ ended }) => ended))).map(({ code }) => code)).toContain(0);
    });

    it("runs the command if the lock is released in time", async () => {
      await using held = await lock(client, name);
      const waiter = locked("echo ran", ["--wait=1h"]);
      await expect.poll(queueLength).toBe(2);
      await held.release();
      expect(await waiter.ended).toEqual({ code: 0, stdout: "ran\n", stderr: "" });
    });

    it("is refused if it may belong to the command, and so is an empty command", async () => {
      for (const words of [["echo", "up", "--wait", "5m"], ["--"], ["--", ""]])
        expect(await run(["lock", name, ...words]).ended).toMatchObject({ code: 128, stdout: "" });
    });

    it("does not report an unreachable server as a busy lock, and refuses a negative wait", async () => {
      await using proxy = await startTcpProxy(`http://${member.endpoint}`);
      proxy.admit("refuse");
      expect((await locked("echo ran", ["--wait=0", "--command-timeout=1s"], proxy.endpoint).ended).code).toBe(1);
      expect((await locked("echo ran", ["--wait=-1s"]).ended).code).toBe(128);
    });
  });

  describe.runIf(program.name === "litecd")("on a terminal", () => {
    it.each([
      ["", []],
      ["--user root", [["Password: ", "secret\r"]]],
    ] as const)("lets the command read stdin and /dev/tty %s", async (flags, login) => {
      const script = `echo first; read -r a; echo second; read -r b </dev/tty; echo "got $a $b"`;
      const typings: Typing[] = [...login, ["first", "x\r"], ["second", "y\r"]];
      const { exitCode, output } = await typed(`exec ${inScript()} ${flags} -- sh -c '${script}'`, typings);
      expect([exitCode, output]).toEqual([0, expect.stringContaining("got x y")]);
    });

    it("lets the command read the terminal in `litectl shell`", async () => {
      const typings: Typing[] = [
        ["> ", `lock ${name} -- sh -c 'echo $((6*7)); read -r a; echo "got $a"'\r`],
        ["42\r\n", "x\r"],
        ["> ", "exit\r"],
      ];
      const script = `HOME=$(mktemp -d); trap 'rm -r $HOME' EXIT; export HOME; ${inShell(ctl)} --endpoints ${member.endpoint} shell`;
      expect((await typed(script, typings)).output).toContain("got x");
    });

    it("delivers Ctrl-C once", async () => {
      // litectl handles signals in order, so a forwarded SIGINT would arrive before the SIGTERM.
      const script = `trap "echo interrupted" INT; trap "exit 3" TERM; ${idle}`;
      const { exitCode, output } = await typed(`exec ${inScript()} -- sh -c '${script}'`, [
        ["ready", "\u0003"],
        ["interrupted", "SIGTERM"],
      ]);
      expect([exitCode, output.match(/interrupted/g)?.length, await queueLength()]).toEqual([3, 1, 0]);
    });

    it("passes on SIGHUP", async () => {
      const script = `exec ${inScript()} -- sh -c 'trap "exit 4" HUP; ${idle}'`;
      expect([(await typed(script, [["ready", "SIGHUP"]])).exitCode, await queueLength()]).toEqual([4, 0]);
    });

    it("kills the descendants when the lock is lost, but not the rest of the pipeline", async () => {
      const lose = `${inShell(ctl)} --endpoints ${member.endpoint} del --prefix ${name}/ >/dev/null`;
      const reader = `{ for _ in 1 2 3 4 5; do read -r pid; echo "pid $pid"; done; ${lose}; cat; echo survived; }`;
      const { output } = await onTerminal(["bash", "-c", `${inScript()} -- sh -c "$0" | ${reader}`, stubbornFamily]);
      expect(output).toContain(`${stopped}survived\n`);
      expect(output.match(/(?<=pid )\d+/g)?.map(isAlive)).toEqual([false, false, false, false, false]);
    });

    it("survives a hangup under nohup, with its command", async () => {
      const folder = mkdtempSync(join(tmpdir(), "litectl-lock-"));
      onTestFinished(() => rmSync(folder, { recursive: true }));
      const script = `cd ${folder}; trap : HUP
        nohup ${inScript()} -- sh -c 'touch ready; until [ -e finish ]; do sleep 0.05; done; echo finished' & job=$!
        until [ -e ready ]; do sleep 0.05; done; kill -HUP 0; touch finish; wait $job; echo "code $?"
        nohup ${inScript()} -- no-such-program; echo "code $?"; cat nohup.out`;
      expect((await typed(script, [])).output).toMatch(/code 0\n.*code 1\nfinished\nError: exec: "no-such-program"/s);
    });
  });
});
