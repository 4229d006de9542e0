/**
 * Benchmarks `litectl console` in a browser: page load with 100 000 keys, scrolling a tree level of 50 000 keys, and selecting a key among
 * 200 000.
 */
import type { Browser, Page } from "playwright-core";
import { fill, fullBrowserFile, levelKeys, putAll, startBrowser, startConsole } from "../test/console/console.js";
import { Member, type Program } from "../test/support/member.js";
import { percentile, type Row } from "./report.js";

const views = 5;
const scrollMs = 3_000;
/** Wait for the console to finish measuring key sizes, since the servers use the same CPUs as the browser. */
const measuringMs = 6_000;

interface Figures {
  readonly firstViewMs: readonly number[];
  readonly levelMs: readonly number[];
  /** Frame times while scrolling. */
  readonly frameMs: readonly number[];
  readonly siblingMs: readonly number[];
}

export async function consoleRows(
  programs: readonly [Program, Program],
  progress: (line: string) => void,
): Promise<Row[]> {
  const browser = await startBrowser(fullBrowserFile ?? "chromium");
  try {
    const [ours, theirs] = [await measure(browser, programs[0]), await measure(browser, programs[1])];
    progress(`console: litecd ${JSON.stringify(ours)}, etcd ${JSON.stringify(theirs)}`);
    const row = (name: string, figure: keyof Figures): Row => {
      return { name, unit: "ms", samples: [ours[figure], theirs[figure]] };
    };
    return [
      row("page load, until keys are shown", "firstViewMs"),
      row("expanding a tree level with 50 000 keys", "levelMs"),
      row("p99 frame time while scrolling", "frameMs"),
      row("selecting a key among 200 000 siblings", "siblingMs"),
    ];
  } finally {
    await browser.close();
  }
}

async function measure(browser: Browser, program: Program): Promise<Figures> {
  const siblingMs = await measureSiblingSelection(browser, program);
  await using member = await Member.create(program);
  await member.start();
  await fill(member.endpoint);
  await using running = await startConsole(member.endpoint);
  const firstViewMs: number[] = [];
  const levelMs: number[] = [];
  const frameMs: number[] = [];
  for (let view = 0; view < views; view++) {
    // The measuring code is evaluated from strings, which the page's Content Security Policy forbids.
    const page = await browser.newPage({ bypassCSP: true });
    firstViewMs.push(await timed(() => open(page, running.address)));
    levelMs.push(
      await timed(async () => {
        await page.getByRole("treeitem", { name: "all/" }).click();
        await page.waitForFunction(`document.querySelector(".whole").offsetHeight > ${levelKeys * 28}`);
      }),
    );
    await page.waitForTimeout(measuringMs);
    frameMs.push(percentile(await page.evaluate<number[]>(scrolling), 99));
    await page.close();
  }
  return { firstViewMs, levelMs, frameMs, siblingMs };
}

const siblings = 200_000;
const siblingKey = (at: number): string => `all/${String(at).padStart(6, "0")}`;

/** Times selecting a key from the initial view, as a link would. The keys are spread over the level and include the last one. */
async function measureSiblingSelection(browser: Browser, program: Program): Promise<number[]> {
  await using member = await Member.create(program);
  await member.start();
  await putAll(
    member.endpoint,
    Array.from({ length: siblings }, (_, at) => siblingKey(at)),
  );
  await using running = await startConsole(member.endpoint);
  const samples: number[] = [];
  for (let view = 1; view <= views; view++) {
    const page = await browser.newPage({ bypassCSP: true });
    await open(page, running.address);
    const key = siblingKey((view * siblings) / views - 1);
    samples.push(
      await timed(async () => {
        await page.evaluate(`location.hash = "#/keys/${key}"`);
        await page.waitForFunction(`document.querySelector("[role=treeitem][aria-selected=true]")`);
      }),
    );
    await page.close();
  }
  return samples;
}

async function open(page: Page, address: string): Promise<void> {
  await page.goto(address);
  await page.getByRole("treeitem", { name: "all/" }).waitFor();
}

/** Runs in the page: scrolls through the whole list and resolves to the frame times in ms. */
const scrolling = `new Promise((resolve) => {
  const list = document.querySelector(".list");
  const times = [performance.now()];
  const step = () => {
    const now = performance.now();
    times.push(now);
    list.scrollTop = (list.scrollHeight * (now - times[0])) / ${scrollMs};
    if (now - times[0] < ${scrollMs}) requestAnimationFrame(step);
    else resolve(times.slice(1).map((time, at) => time - times[at]));
  };
  requestAnimationFrame(step);
})`;

async function timed(work: () => Promise<void>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return performance.now() - startedMs;
}
