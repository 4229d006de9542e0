/** `doctor` explains a login that times out in a cluster that has a leader. */
import { execFile } from "node:child_process";
import { expect, it, onTestFinished } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { litectl, Member, onNode } from "../../support/member.js";
import { isInstalled } from "../../support/programs.js";
import { compiler, SlowDisk } from "../../support/slow-disk.js";
import { hourMs } from "../../support/timing.js";

it.skipIf(process.platform !== "linux" || !isInstalled(compiler))(
  "names a stalled disk, but still reports a wrong password",
  async () => {
    const disk = await SlowDisk.create();
    const member = await Member.create(disk.wrap(onNode("litecd")), ["--bcrypt-cost=4"]);
    onTestFinished(async () => {
      await member.end("SIGKILL");
      await member[Symbol.asyncDispose]();
      await disk.dispose();
    });
    await member.start();
    await using client = createClient({ endpoints: [member.endpoint] });
    await client.auth.users.add("root", { password: "p" });
    await client.auth.users.grant("root", "root");
    await client.auth.enable();
    const doctor = (...flags: string[]) =>
      new Promise((resolve) => {
        const args = [...litectl.args, "doctor", `--endpoints=${member.endpoint}`, ...flags];
        execFile(litectl.command, args, (error, stdout, stderr) => resolve(`${error?.code} ${stdout}${stderr}`));
      });
    await disk.delay(member.pid ?? 0, hourMs, "all");
    // The stall is named once it has lasted 2 s.
    expect(await doctor("--user=root:p", "--dial-timeout=1s")).toMatch(/^1 critical (writes-fail|disk-stalled)/);
    expect(await doctor("--user=root:p")).toMatch(/^1 critical disk-stalled\n.* pending for ([5-9]|\d\d+) s/);
    expect(await doctor("--user=root:wrong", "--dial-timeout=20s")).toContain("authentication failed");
  },
);
