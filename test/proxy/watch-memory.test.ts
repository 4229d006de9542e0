/** The memory that watches actually use in the proxy, measured after garbage collection. */
import { expect, it } from "vitest";
import { isStandalone, litecd, Member, residentLitecd } from "../support/member.js";
import { metricAt, ProxyProcess } from "../support/proxy-process.js";
import { rawClient } from "../support/raw-client.js";
import { create } from "./fixture.js";

/** Collects twice: the second collection runs after the first one's buffers are freed. */
const reporter = `process.on("SIGUSR2", () => {
  gc();
  gc();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  console.error("live bytes " + (heapUsed + arrayBuffers) + ".");
});`;
const nodeFlags = ["--expose-gc", "--import", `data:text/javascript,${encodeURIComponent(reporter)}`];

async function liveBytes(proxy: ProxyProcess): Promise<number> {
  proxy.log = "";
  process.kill(proxy.pid, "SIGUSR2");
  await expect.poll(() => proxy.log).toMatch(/live bytes \d+\./);
  return Number(/live bytes (\d+)/.exec(proxy.log)?.[1]);
}

it.skipIf(isStandalone)("accounts for about as much memory as watches and their events actually use", async () => {
  await using member = await Member.create(residentLitecd);
  await member.start();
  const program = { ...litecd, args: [...nodeFlags, ...litecd.args] };
  await using proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${member.endpoint}`], program);
  const client = rawClient(proxy.endpoint);
  try {
    const counted = (): Promise<number> =>
      metricAt(`http://${proxy.endpoint}/proxy/metrics`, "litecd_grpc_proxy_watch_bytes");
    const streams = Array.from({ length: 50 }, () => client.watch());
    let count = 0;
    const addWatches = (perStream: number): Promise<unknown> =>
      Promise.all(
        streams.map(async (each) => {
          for (let at = 0; at < perStream; at += 1) await create(each, `${count++}/`);
        }),
      );
    await addWatches(2);
    const [countedBefore, liveBefore] = [await counted(), await liveBytes(proxy)];
    await addWatches(16);
    const ratio = ((await liveBytes(proxy)) - liveBefore) / ((await counted()) - countedBefore);
    expect(ratio).toBeGreaterThan(0.5);
    expect(ratio).toBeLessThan(1.5);

    const [idleBytes, eventCount, valueBytes] = [await liveBytes(proxy), 12, 1_000_000];
    const stream = client.watch();
    streams.push(stream);
    for (let at = 0; at < eventCount; at += 1) await create(stream, `large/${at}/`);
    for (let at = 0; at < eventCount; at += 1) {
      await client.put({ key: Buffer.from(`large/${at}/k`), value: Buffer.alloc(valueBytes) });
      await stream.next();
    }
    const buffered = await metricAt(`http://${proxy.endpoint}/proxy/metrics`, "litecd_grpc_proxy_kept_event_bytes");
    expect(((await liveBytes(proxy)) - idleBytes) / buffered).toBeLessThan(1.3);

    for (const each of streams) each.cancel();
    await expect.poll(counted).toBe(0);
  } finally {
    client.close();
  }
});
