/** A workload that cancels many calls while other callers share the same SDK client and connection. */
import { expect } from "vitest";
import type { EtcdClient } from "../../src/client/index.js";
import { isNightly } from "../support/settings.js";

/** Number of calls to cancel. */
export const cancelledCount = isNightly ? 10_000 : 1_000;
export const concurrentCallers = 50;

export const numbersTo = (count: number): readonly number[] => Array.from({ length: count }, (_, at) => at);

/** Asserts that no other caller loses a call while one caller cancels `cancelledCount` calls, and that nothing is written twice. */
export async function expectCancellationIsolated(client: EtcdClient, prefix: string): Promise<void> {
  const others = new AbortController();
  const runCaller = async (callerId: number): Promise<void> => {
    for (let at = 0; at === 0 || !others.signal.aborted; at += 1) {
      const key = `${prefix}/${callerId}-${at}`;
      await client.put(key, "x");
      expect(await client.get(key)).toMatchObject({ version: 1 });
    }
  };
  const running = Promise.all(numbersTo(concurrentCallers).map(runCaller));
  await Promise.race([running, cancelAll(client, `${prefix}/cancelled`)]).finally(() => others.abort());
  await running;
  const { kvs } = await client.list({ prefix: `${prefix}/` });
  expect(kvs.filter(({ version }) => version !== 1)).toEqual([]);
}

/** Cancels some calls immediately, some in flight, and some when they may already have completed. */
async function cancelAll(client: EtcdClient, prefix: string): Promise<void> {
  const batchSize = 100;
  for (let from = 0; from < cancelledCount; from += batchSize) {
    const calls = numbersTo(batchSize).map((at) => {
      const controller = new AbortController();
      const key = `${prefix}/${from + at}`;
      const { signal } = controller;
      const call = at % 2 === 0 ? client.put(key, "x", { signal }) : client.get(key, { signal });
      if (at % 3 === 0) controller.abort();
      return {
        giveUp: controller,
        ended: call.catch((error: unknown) => expect(error).toMatchObject({ code: "Aborted" })),
      };
    });
    await new Promise((resolve) => setImmediate(resolve));
    for (const { giveUp: controller } of calls.filter((_, at) => at % 3 === 1)) controller.abort();
    await calls[0]?.ended;
    await client.get(prefix);
    for (const { giveUp: controller } of calls) controller.abort();
    await Promise.all(calls.map(({ ended }) => ended));
  }
}
