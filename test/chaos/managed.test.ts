/** The life of a cluster created with the production guide's commands, on machines in network namespaces, under a writer. */
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { cheapest, litecd } from "../support/member.js";
import { hasNamespaces, type Machine, type MachineProcess, Network } from "../support/network/namespaces.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

const guide = readFileSync(new URL("../../docs/guides/operations.md", import.meta.url), "utf8");
const [init = "", joinSecond = "", joinThird = "", addContext = "", selectContext = ""] = (
  /```sh\n(.*?)```/s.exec(guide)?.[1] ?? ""
).split("\n");
const addresses = [1, 2, 3, 4, 5].map((at) => `10.0.0.${at}`);
/**
 * A process that is descheduled for half of this time can fail a TLS handshake. While the members have such certificates, the tests
 * therefore retry everything that opens a connection.
 */
const shortValidityMs = 6000;

/** A machine with its own home directory, which also stands in for /var/lib. */
class Host {
  readonly machine: Machine;
  readonly home: string;
  readonly variables: Record<string, string> = {};
  server: MachineProcess | undefined;

  constructor(machine: Machine, home: string) {
    this.machine = machine;
    this.home = home;
    mkdirSync(home);
  }

  get dataDir(): string {
    return join(this.home, "litecd");
  }

  get renewals(): number {
    return this.server?.output().match(/renewed this member's certificates/g)?.length ?? 0;
  }

  /** Starts a command line, whose words contain no spaces. */
  spawn(line: string): MachineProcess {
    const [name, ...words] = line.replace(/#.*/, "").replace("/var/lib/litecd", this.dataDir).trim().split(/ +/);
    const etcdctl = { command: join(realEtcdDirectory, "etcdctl"), args: [] };
    // Two members are enough to test Node's TLS on both sides of a peer connection.
    const server = addresses.slice(0, 2).includes(this.machine.address) ? litecd : cheapest("litecd");
    const { command, args } = name === "litecd" ? server : name === "litectl" ? cheapest("litectl") : etcdctl;
    return this.machine.spawn([command, ...args, ...words], {
      cwd: this.home,
      env: { HOME: this.home, ...this.variables },
    });
  }

  async run(line: string): Promise<string> {
    const { code, stdout, stderr } = await this.spawn(line).exited;
    expect(code, `${line}\n${stderr}`).toBe(0);
    return stdout;
  }

  async serve(line: string): Promise<void> {
    this.server = this.spawn(line);
    await this.logged("ready to serve client requests");
  }

  /** Runs the command line that a service would run. */
  join(flags = ""): Promise<void> {
    const own = `--token-file token --advertise ${this.machine.address} --data-dir /var/lib/litecd`;
    return this.serve(`litecd join ${addresses.join(" ")} ${own} ${flags}`);
  }

  async logged(text: string): Promise<void> {
    await expect.poll(() => this.server?.output(), { timeout: 60_000 }).toContain(text);
  }
}

describe.runIf(hasNamespaces).sequential("a cluster created with litecd init", () => {
  const directory = mkdtempSync(join(tmpdir(), "litecd-managed-"));
  let network: Network;
  let hosts: Host[];
  let operator: Host;
  let writer: MachineProcess;

  const addHost = async (address: string) => new Host(await network.machine(address), join(directory, address));
  const host = (at: number) => hosts[at] as Host;
  const distribute = (token: string) => hosts.forEach(({ home }) => copyFileSync(token, join(home, "token")));
  const written = (outcome: "ok" | "failed") =>
    writer
      .output()
      .split("\n")
      .filter((line) => line.startsWith(outcome));
  async function moreWrites() {
    const before = written("ok").length;
    await expect.poll(() => written("ok").length).toBeGreaterThan(before + 10);
  }
  const tellWriter = (change: object) => writer.child.stdin.write(`${JSON.stringify(change)}\n`);
  /** Until the test ends, writes often enough to notice a brief outage. That keeps two cores busy. */
  function writeQuickly() {
    tellWriter({ pauseMs: 5 });
    onTestFinished(() => void tellWriter({ pauseMs: 50 }));
  }
  /** Returns the voters' ids by name. */
  async function voters() {
    const rows = (await operator.run("litectl member list"))
      .trim()
      .split("\n")
      .map((row) => row.split(", "));
    return Object.fromEntries(rows.filter((row) => row.at(-1) === "false").map(([id, , name = ""]) => [name, id]));
  }

  beforeAll(async () => {
    network = await Network.create();
    hosts = await Promise.all(addresses.map(addHost));
    operator = await addHost("10.0.0.100");
  });
  afterAll(async () => {
    await network[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true, force: true });
  });

  it("has three voters after the guide's commands", async () => {
    await host(0).serve(init);
    distribute(join(host(0).dataDir, "join-token"));
    await Promise.all([host(1).serve(joinSecond), host(2).serve(joinThird)]);
    copyFileSync(join(host(0).dataDir, "admin.json"), join(operator.home, "admin.json"));
    await operator.run(addContext);
    const [, variable = "", value = ""] = /^export (\w+)=(\S+)/.exec(selectContext) ?? [];
    operator.variables[variable] = value;
    expect(Object.keys(await voters()).toSorted()).toEqual(addresses.slice(0, 3));
    const script = fileURLToPath(new URL("managed-writer.mjs", import.meta.url));
    const endpoints = addresses.slice(0, 3).map((address) => `https://${address}:2379`);
    writer = operator.machine.spawn([process.execPath, script, join(operator.home, "admin.json"), ...endpoints]);
    await moreWrites();
  });

  it("adds two members at once", async () => {
    await Promise.all([host(3).join(), host(4).join()]);
    expect(Object.keys(await voters()).toSorted()).toEqual(addresses);
  });

  it("rotates its CAs without a failed write", async () => {
    writeQuickly();
    const failed = written("failed");
    await operator.run("litectl cert rotate-ca --yes");
    await operator.run("litectl cert issue root --bundle new.json");
    await operator.run("litectl context set prod --from new.json");
    await moreWrites();
    tellWriter({ bundle: join(operator.home, "new.json") });
    await expect.poll(() => writer.output()).toContain("switched");
    await operator.run("litectl cert rotate-ca --finish --yes");
    await moreWrites();
    expect(written("failed")).toEqual(failed);
  });

  it("refuses a wrong token, a revoked token, and a token from before the rotation", async () => {
    const newcomer = await addHost("10.0.0.6");
    const refusal = async (token: string) => {
      writeFileSync(join(newcomer.home, "token"), token);
      const line = "litecd join 10.0.0.1 10.0.0.2 --token-file token --advertise 10.0.0.6 --data-dir /var/lib/litecd";
      const { code, stderr } = await newcomer.spawn(line).exited;
      expect(code).toBe(1);
      expect([stderr, ...hosts.map(({ server }) => server?.output())].join()).not.toContain(token.slice(-64));
      return stderr;
    };
    const token = (await operator.run("litectl token create")).trim();
    expect(await refusal(token.slice(0, -64) + "0".repeat(64))).toContain("the join token is wrong");
    await operator.run(`litectl token revoke ${token.split(".")[2]}`);
    expect(await refusal(token)).toContain("was revoked");
    expect(await refusal(readFileSync(join(host(0).home, "token"), "utf8").trim())).toContain(
      "the server's CA is not the one",
    );
    expect(Object.keys(await voters())).toHaveLength(5);
  });

  it("replaces each member after it is wiped, the first one too", async () => {
    await operator.run("litectl token create --file token");
    distribute(join(operator.home, "token"));
    const before = await voters();
    for (const wiped of hosts) {
      await wiped.server?.stop();
      rmSync(wiped.dataDir, { recursive: true });
      await wiped.join(`--cert-validity ${shortValidityMs}ms`);
      await moreWrites();
    }
    const after = await vi.waitFor(voters, 60_000);
    expect(Object.keys(after).toSorted()).toEqual(addresses);
    expect(Object.values(after).filter((id) => Object.values(before).includes(id))).toEqual([]);
  });

  it("renews its certificates without a failed write", async () => {
    writeQuickly();
    const failed = written("failed");
    await Promise.all(
      hosts.map(async (each) => {
        const before = each.renewals;
        await expect.poll(() => each.renewals).toBeGreaterThan(before);
      }),
    );
    await moreWrites();
    expect(written("failed")).toEqual(failed);
  });

  it("comes back after all members were off until their certificates had expired", async () => {
    await Promise.all(hosts.map(async (each) => each.server?.stop()));
    // The expiry time is rounded up to a second.
    const expiryMs = Date.now() + shortValidityMs + 1000;
    await expect.poll(() => Date.now()).toBeGreaterThan(expiryMs);
    rmSync(host(0).dataDir, { recursive: true });
    await Promise.all(hosts.map((each) => each.join()));
    await moreWrites();
  });

  it("serves etcdctl with an issued certificate, and has lost no write", async () => {
    await operator.run("litectl user add ada --no-password");
    await operator.run("litectl role add reader");
    await operator.run("litectl role grant-permission reader read writer/ --prefix");
    await operator.run("litectl user grant-role ada reader");
    await operator.run("litectl cert issue ada");
    const etcdctl = "etcdctl --endpoints https://10.0.0.1:2379 --cacert ada-ca.crt --cert ada.crt --key ada.key";
    expect(await operator.run(`${etcdctl} get writer/0`)).toBe("writer/0\n\n");
    expect((await operator.spawn(`${etcdctl} put writer/0 x`).exited).stderr).toContain("permission denied");
    writer.child.stdin.end();
    expect((await writer.exited).stdout).toMatch(/\nlost 0\n$/);
  });
});
