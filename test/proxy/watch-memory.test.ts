/** The memory that watches actually use in the proxy, measured after garbage collection. */
import { expect, it } from "vitest";
import { op } from "../server/state/state-fixture.js";
import { rawClient } from "../support/clients/raw-client.js";
import { isStandalone, litecd, Member, residentLitecd } from "../support/member.js";
import { metricAt, ProxyProcess } from "../support/proxy-process.js";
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

    const buffered = () => metricAt(`http://${proxy.endpoint}/proxy/metrics`, "litecd_grpc_proxy_kept_event_bytes");
    const stream = client.watch();
    streams.push(stream);
    const kinds = [
      { ranges: 12, batches: 1, events: 1, valueBytes: 1_000_000 },
      { ranges: 40, batches: 20, events: 100, valueBytes: 1 },
      { ranges: 40, batches: 100, events: 1, valueBytes: 1 },
    ];
    for (const [kind, { ranges, batches, events, valueBytes }] of kinds.entries()) {
      // The ranges are nested, so each has its own copy of every event.
      for (let at = 0; at < ranges; at += 1) await create(stream, `e${kind}${"/".repeat(at + 1)}`);
      const success = Array.from({ length: events }, (_, at) =>
        op.put(`e${kind}${"/".repeat(ranges)}${at}`, "v".repeat(valueBytes)),
      );
      const [bufferedBefore, idleBytes] = [await buffered(), await liveBytes(proxy)];
      for (let batch = 0; batch < batches; batch += 1) {
        await client.txn({ success });
        for (let at = 0; at < ranges; at += 1) await stream.next();
      }
      const eventRatio = ((await liveBytes(proxy)) - idleBytes) / ((await buffered()) - bufferedBefore);
      expect(eventRatio, `${events} events of ${valueBytes} bytes`).toSatisfy(
        (found: number) => found > 0.7 && found < 1.3,
      );
    }

    for (const each of streams) each.cancel();
    await expect.poll(counted).toBe(0);
  } finally {
    client.close();
  }
});
