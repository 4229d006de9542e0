/** End-to-end test of the built programs: three litecd processes, litectl and the SDK, through a leader crash and a full restart. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { createClient } from "../../src/client/index.js";
import { settled } from "../support/clients/leader.js";
import { Cluster } from "../support/cluster.js";
import { litecd, litectl } from "../support/member.js";

it("a three-member cluster loses no writes when the leader is killed and then all members restart", async () => {
  const cluster = await Cluster.start({ program: litecd, size: 3 });
  onTestFinished(() => cluster.dispose());
  const command = async (...commandArgs: string[]) => {
    const args = [...litectl.args, "--endpoints", cluster.endpoints.join(), "--command-timeout=30s", ...commandArgs];
    return (await promisify(execFile)(litectl.command, args)).stdout;
  };
  await using client = createClient({ endpoints: [...cluster.endpoints] });

  expect(await command("put", "app/a", "1")).toBe("OK\n");
  const first = await client.get("app/a");
  expect(first?.value).toBe("1");
  await using watch = client.raw.watch({ key: Buffer.from("app/"), rangeEnd: Buffer.from("app0"), startRevision: 1n });
  const watched = (async () => {
    const keys = [];
    for await (const { events } of watch) {
      keys.push(...events.map(({ kv }) => Buffer.from(kv?.key ?? []).toString()));
      if (keys.length >= 3) break;
    }
    return keys;
  })();

  const leader = await settled(cluster);
  await leader.end("SIGKILL");
  const survivors = cluster.members.filter((member) => member !== leader);
  await settled({ members: survivors });
  await client.put("app/b", "2");
  await leader.start();
  expect(await command("put", "app/c", "3")).toBe("OK\n");
  expect(await watched).toEqual(["app/a", "app/b", "app/c"]);

  await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
  await Promise.all(cluster.members.map((member) => member.start()));
  await settled(cluster);
  expect(await command("get", "--prefix", "app/")).toBe("app/a\n1\napp/b\n2\napp/c\n3\n");
  const hashes = await command("endpoint", "hashkv", "--write-out=json");
  const byMember = (JSON.parse(hashes) as { HashKV: { hash: number } }[]).map(({ HashKV }) => HashKV.hash);
  expect(byMember).toEqual(Array.from({ length: 3 }, () => byMember[0] ?? 0));
});
