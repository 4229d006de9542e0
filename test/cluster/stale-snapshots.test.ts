/** `snapshot save` and `snapshot agent` at a member that cannot show that it has every acknowledged write. Needs `dist`. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, it, vi } from "vitest";
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../proto/gen/etcd/rpc.js";
import { createClient } from "../../src/client/index.js";
import { litectl } from "../cli/captured.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onClusterTargets } from "../support/cluster-targets.js";

onClusterTargets("snapshots", ({ program, flags }) => {
  it.each(["learner", "voter"])("of a %s need a quorum or --accept-loss, whatever the alarms", async (kind) => {
    await using cluster = await Cluster.start({ program, size: 1, flags: [...flags, ...quickTicks] });
    const [first, second] = [cluster.member(1), await cluster.prepare("m2")];
    await using client = createClient({ endpoints: first.endpoint });
    const add = () => client.raw.cluster.memberAdd({ peerURLs: [second.peerUrl], isLearner: kind === "learner" });
    const { header } = await vi.waitFor(add, 20_000);
    await second.start();
    await client.put("key", "value");
    for (const alarm of [AlarmType.NOSPACE, AlarmType.CORRUPT])
      await client.raw.maintenance.alarm({ action: Action.ACTIVATE, memberID: header?.memberId ?? 0n, alarm });
    const path = (name: string): string => join(second.directory, name);
    const snapshot = (argv: readonly string[], env = {}) =>
      litectl(["snapshot", ...argv, `--endpoints=${second.endpoint}`], env);
    expect(await snapshot(["save", path("good.db")])).toMatchObject({ exitCode: 0, stderr: "" });
    expect(await litectl(["get", "key", `--from-snapshot=${path("good.db")}`])).toMatchObject({
      stdout: "key\nvalue\n",
    });

    await first.end("SIGKILL");
    const timeout = "--command-timeout=1s";
    const save = ["save", path("stale.db"), timeout];
    const agent = ["agent", "--once", path("agent"), timeout];
    const refusal = expect.stringMatching(/may lack the latest writes.*--accept-loss.*LITECTL_ACCEPT_LOSS=true/);
    const variable = { LITECTL_ACCEPT_LOSS: "true" };
    expect(await snapshot([...save, "--accept-loss=false"], variable)).toMatchObject({ exitCode: 5, stderr: refusal });
    expect(await snapshot(agent)).toMatchObject({ exitCode: 5, stdout: refusal });
    expect(existsSync(path("stale.db"))).toBe(false);
    const accepted = { exitCode: 0, stderr: expect.stringMatching(/^Warning: .* may lack the latest writes\n$/) };
    expect(await snapshot(save, variable)).toMatchObject(accepted);
    expect(await snapshot([...agent, "--accept-loss"])).toMatchObject(accepted);
  });
});
