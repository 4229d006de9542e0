/**
 * A short version of `npm run bench -- failover`: kills the leader under load and checks that another member takes over and that no
 * acknowledged write is lost. Only the benchmark measures the failover time. LITECD_TEST_SERVER=etcd runs it against a real etcd.
 */
import { describe, expect, it } from "vitest";
import { loseLeaders } from "../../bench/failover/leader-loss.js";
import { restartAll } from "../../bench/failover/rolling-restart.js";
import { cheapest, etcdIn, litecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { onlyServer } from "../support/settings.js";

const etcd = onlyServer === "etcd" ? etcdIn(realEtcdDirectory) : undefined;

describe("a cluster of three under load", () => {
  it.each([
    { what: "killed", how: "kill", times: 5 },
    { what: "partitioned", how: "blackHole", times: 2 },
  ] as const)("elects a new leader and loses no write when the leader is $what", async ({ how, times }) => {
    // chaos.test.ts kills and partitions members that run on Node.
    const program = etcd ?? cheapest("litecd");
    const { outagesMs, acknowledged, lost } = await loseLeaders({ program, size: 3, times, how });
    // An outage ends when another member acknowledges a write.
    expect(outagesMs).toHaveLength(times);
    expect(acknowledged).toBeGreaterThan(0);
    expect(lost).toEqual([]);
  });

  it("loses no write during a rolling restart", async () => {
    const { acknowledged, lost } = await restartAll({ program: etcd ?? litecd, size: 3, rounds: 1 });
    expect(acknowledged).toBeGreaterThan(0);
    expect(lost).toBe(0);
  });
});
