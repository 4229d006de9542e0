/** Many calls that are given up, beside many that are not, over what one client of ours has for a connection. */
import { expect } from "vitest";
import type { EtcdClient } from "../../src/client/index.js";
import { isNightly } from "../support/settings.js";

/** How many calls are cancelled beside others. */
export const cancelledCount = isNightly ? 10_000 : 1_000;
export const sharers = 50;

export const numbersTo = (count: number): readonly number[] => Array.from({ length: count }, (_, at) => at);

/** Expects that no caller loses a call while one of them cancels so many, and that nothing was written twice. */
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

/** Some at once, some when they are on their way, some when they may have been answered. */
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
