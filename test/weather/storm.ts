/** A workload that cancels many calls while other callers share the same SDK client and connection. */
import { expect } from "vitest";
import type { EtcdClient } from "../../src/client/index.js";
import { isNightly } from "../support/settings.js";

/** Number of calls to cancel. */
export const cancelledCount = isNightly ? 10_000 : 1_000;
export const sharers = 50;

export const numbersTo = (count: number): readonly number[] => Array.from({ length: count }, (_, at) => at);

/** Asserts that no other caller loses a call while one caller cancels `cancelledCount` calls, and that nothing is written twice. */
export async function expectCalmInStorm(client: EtcdClient, prefix: string): Promise<void> {
  const others = new AbortController();
  const share = async (sharer: number): Promise<void> => {
    for (let at = 0; at === 0 || !others.signal.aborted; at += 1) {
      const key = `${prefix}/${sharer}-${at}`;
      await client.put(key, "x");
      expect(await client.get(key)).toMatchObject({ version: 1 });
    }
  };
  const sharing = Promise.all(numbersTo(sharers).map(share));
  await Promise.race([sharing, cancelAll(client, `${prefix}/cancelled`)]).finally(() => others.abort());
  await sharing;
  const { kvs } = await client.list({ prefix: `${prefix}/` });
  expect(kvs.filter(({ version }) => version !== 1)).toEqual([]);
}

/** Cancels some calls immediately, some in flight, and some when they may already have completed. */
async function cancelAll(client: EtcdClient, prefix: string): Promise<void> {
  const atATime = 100;
  for (let from = 0; from < cancelledCount; from += atATime) {
    const calls = numbersTo(atATime).map((at) => {
      const giveUp = new AbortController();
      const key = `${prefix}/${from + at}`;
      const { signal } = giveUp;
      const call = at % 2 === 0 ? client.put(key, "x", { signal }) : client.get(key, { signal });
      if (at % 3 === 0) giveUp.abort();
      return { giveUp, ended: call.catch((error: unknown) => expect(error).toMatchObject({ code: "Aborted" })) };
    });
    await new Promise((resolve) => setImmediate(resolve));
    for (const { giveUp } of calls.filter((_, at) => at % 3 === 1)) giveUp.abort();
    await calls[0]?.ended;
    await client.get(prefix);
    for (const { giveUp } of calls) giveUp.abort();
    await Promise.all(calls.map(({ ended }) => ended));
  }
}
