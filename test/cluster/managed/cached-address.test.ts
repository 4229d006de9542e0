/** A rolling update in which a member returns under its name at another IP address, while one peer still resolves the old address. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { litecd } from "../../support/member.js";
import { hasNamespaces, type Machine, Network } from "../../support/network/namespaces.js";
import { polling } from "../rolling-upgrade.js";

const hosts = { m1: "10.0.0.1", m2: "10.0.0.2", m3: "10.0.0.3" };
const isReady = async (machine: Machine) =>
  (await machine.run(["curl", "--fail", "--max-time", "2", "http://127.0.0.1:2381/readyz"])).code === 0;

it.runIf(hasNamespaces)(
  "keeps the quorum if the leader stops once the member is ready",
  { timeout: 180_000 },
  async () => {
    const cwd = mkdtempSync(join(tmpdir(), "litecd-cached-"));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    await using network = await Network.create();
    network.setHosts(hosts);
    const start = async (name: string, machine: Machine) => {
      const command = name === "m1" ? ["init"] : ["join", "m1", "--token-file=m1/join-token"];
      const flags = [
        `--name=${name}`,
        `--advertise=${name}`,
        `--data-dir=${name}`,
        "--listen-metrics-urls=http://127.0.0.1:2381",
      ];
      const member = machine.spawn([litecd.command, ...litecd.args, ...command, ...flags], { cwd, env: { HOME: cwd } });
      await expect.poll(() => isReady(machine), polling).toBe(true);
      return member;
    };
    const leader = await start("m1", await network.machine(hosts.m1));
    const old = await network.machine(hosts.m2);
    await start("m2", old);
    const outdated = await start("m3", await network.machine(hosts.m3, { hosts }));

    await old.remove();
    network.setHosts({ ...hosts, m2: "10.0.0.22" });
    const machine = await network.machine("10.0.0.22");
    const moved = await start("m2", machine);
    // The member logs this line before it responds, and curl has to exit before its result arrives.
    expect(moved.output()).toContain("ready to serve client requests");
    await expect.poll(() => outdated.output(), polling).toMatch(/connected to peer.*10\.0\.0\.22/);
    await leader.stop();
    await expect.poll(() => isReady(machine), polling).toBe(true);
  },
);
