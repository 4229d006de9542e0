/** Produces timestamps that a server can order unambiguously relative to writes. */
import { expect, vi } from "vitest";

/** Longer than the interval that one time mark covers under load. */
const apartMs = 21;

async function pause(): Promise<void> {
  const untilMs = Date.now() + apartMs;
  await vi.waitFor(() => expect(Date.now()).toBeGreaterThan(untilMs), { timeout: 15_000, interval: 5 });
}

/** Returns a time that is clearly after all earlier writes and before all later ones. */
export async function timeBetweenWrites(): Promise<Date> {
  await pause();
  const time = new Date();
  await pause();
  return time;
}
