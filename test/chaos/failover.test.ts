/**
 * The short form of `npm run bench -- failover`: leaders are killed under load, nothing acknowledged is lost, and another
 * member takes over. LITECD_TEST_SERVER=etcd runs it against a real etcd.
 */
import { describe, expect, it } from "vitest";
import { loseLeaders } from "../../bench/failover/leader-loss.js";
import { restartAll } from "../../bench/failover/rolling-restart.js";
import { etcdIn, litecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { onlyServer } from "../support/settings.js";

const electionTimeoutMs = 1_000;
const program = onlyServer === "etcd" ? etcdIn(realEtcdDirectory) : litecd;

const cluster = { program: program, size: 3 };

const words = (outagesMs: readonly number[]): string => outagesMs.map((one) => Math.round(one)).join(", ");

/** Ways to lose a leader; a run that does a part of what takes long has one of them. */
const losses = [
  {
    what: "loses nothing when its leader is killed, five times, and has another soon",
    happens: async () => {
      const { outagesMs, acknowledged, lost } = await loseLeaders({ ...cluster, times: 5, how: "kill" });
      console.log(`first write elsewhere after ${words(outagesMs)} ms; ${acknowledged} writes`);
      expect(lost).toEqual([]);
      expect(acknowledged).toBeGreaterThan(500);
      expect(Math.max(...outagesMs)).toBeLessThan(6 * electionTimeoutMs);
    },
  },
  {
    what: "has another leader soon when the old one is cut off without a word",
    happens: async () => {
      const { outagesMs, lost } = await loseLeaders({ ...cluster, times: 2, how: "blackHole" });
      console.log(`first write elsewhere after ${words(outagesMs)} ms`);
      expect(lost).toEqual([]);
      expect(Math.max(...outagesMs)).toBeLessThan(6 * electionTimeoutMs);
    },
  },
  {
    what: "serves on while one member after the other is restarted",
    happens: async () => {
      const report = await restartAll({ ...cluster, rounds: 1 });
      console.log(
        `without a write: leader ${words(report.leaderGapsMs)} ms, followers ${words(report.followerGapsMs)} ms`,
      );
      expect(report.lost).toBe(0);
      expect(report.acknowledged).toBeGreaterThan(500);
      expect(Math.max(...report.leaderGapsMs, ...report.followerGapsMs)).toBeLessThan(6 * electionTimeoutMs);
    },
  },
];

describe("a cluster of three under load", { timeout: 120_000 }, () => {
  it.each(losses)("$what", ({ happens }) => happens());
});
