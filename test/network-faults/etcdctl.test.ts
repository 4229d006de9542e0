/** etcdctl retries errors that it considers transient. Over a faulty link, each of its writes must still be applied at most once. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { etcdIn, Member, type Program, residentLitecd } from "../support/member.js";
import { clients, Links } from "../support/network/links.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { isNightly, underTest } from "../support/settings.js";

const commandCount = isNightly ? 200 : 40;
const concurrency = 4;
const servers: readonly Program[] = underTest([residentLitecd, etcdIn(realEtcdDirectory)]);

describe("etcdctl", () => {
  describe.each(servers)("over a faulty link to $name", (program) => {
    let member: Member;
    let links: Links;
    let endpoint: string;
    let direct: EtcdClient;

    beforeAll(async () => {
      member = await Member.create(program, ["--unsafe-no-fsync"]);
      await member.start();
      links = new Links(() => new Map());
      endpoint = await links.inFrontOfClients(member.endpoint, "server");
      direct = createClient({ endpoints: member.endpoint });
    });

    afterAll(async () => {
      await direct.close();
      await links.dispose();
      await member.dispose();
    });

    /** Puts a key with etcdctl and returns whether it reported success. */
    const put = (key: string, ...flags: readonly string[]): Promise<boolean> =>
      new Promise((resolve) => {
        const args = ["--endpoints", endpoint, ...flags, "put", key, "x"];
        execFile(join(realEtcdDirectory, "etcdctl"), args, (error) => resolve(error === null));
      });

    /** Puts keys, a few at a time. Asserts that every acknowledged key exists and that none was written twice. */
    const putAll = async (prefix: string, getFlags: (at: number) => readonly string[]): Promise<readonly boolean[]> => {
      const acknowledged: boolean[] = [];
      const next = async (): Promise<void> => {
        for (let at = acknowledged.push(false) - 1; at < commandCount; at = acknowledged.push(false) - 1) {
          acknowledged[at] = await put(`${prefix}/${at}`, ...getFlags(at));
        }
      };
      await Promise.all(Array.from({ length: concurrency }, next));
      const { kvs } = await direct.list({ prefix: `${prefix}/` });
      expect(kvs.filter(({ version }) => version !== 1)).toEqual([]);
      const written = new Set(kvs.map(({ key }) => key));
      expect(
        acknowledged.flatMap((isAcknowledged, at) => (isAcknowledged && !written.has(`${prefix}/${at}`) ? [at] : [])),
      ).toEqual([]);
      return acknowledged;
    };

    it("writes at most once, however short the deadline", async () => {
      links.setBoth(clients, "server", { delayMs: 10 });
      // The shortest timeout always expires, and the longest is enough on any machine.
      const timeoutMs = [1, 25, 50, 75, 100, 150, 20_000];
      const acknowledged = await putAll("hurried", (at) => [`--command-timeout=${timeoutMs[at % timeoutMs.length]}ms`]);
      expect(new Set(acknowledged)).toEqual(new Set([true, false]));
      links.heal();
    });

    it("writes at most once when connections are reset", async () => {
      links.setBoth(clients, "server", { delayMs: 5 });
      const breaking = setInterval(() => links.reset(clients, "server"), 100);
      const acknowledged = await putAll("broken", () => ["--command-timeout=1s"]).finally(() =>
        clearInterval(breaking),
      );
      expect(acknowledged).toContain(true);
      links.heal();
    });
  });
});
