/** Async map with limited concurrency. */

/** Maximum number of calls in flight. */
const concurrencyMax = 16;

/** Calls `act` for each item and returns the results in item order. Rejects with the first error. */
export async function mapConcurrently<T, R>(items: readonly T[], act: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  let next = 0;
  const work = async (): Promise<void> => {
    for (let at = next++; at < items.length; at = next++) results[at] = await act(items[at] as T);
  };
  await Promise.all(Array.from({ length: concurrencyMax }, work));
  return results;
}
