/**
 * `litectl console` in a browser: how soon a cluster of 100 000 keys is seen, how smoothly a level of 50 000 scrolls, and how soon a key
 * among 200 000 is selected.
 */
import type { Browser, Page } from "playwright-core";
import { fill, fullBrowserFile, levelKeys, putAll, startBrowser, startConsole } from "../test/console/console.js";
import { Member, type Program } from "../test/support/member.js";
import { percentile, type Row } from "./report.js";

const views = 5;
const scrollMs = 3_000;
/** Until the sizes of all keys are there: the servers take the same processors. */
const measuringMs = 6_000;

interface Figures {
  readonly firstViewMs: readonly number[];
  readonly levelMs: readonly number[];
  /** Between two pictures, while it scrolls. */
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
      row("100 000 keys: the page opened, until it shows them", "firstViewMs"),
      row("a level of 50 000 keys opened, until all are there", "levelMs"),
      row("time between two pictures while it scrolls, 99th percentile", "frameMs"),
      row("a key among 200 000 siblings, until it is selected in the tree", "siblingMs"),
    ];
  } finally {
    await browser.close();
  }
}

async function measure(browser: Browser, program: Program): Promise<Figures> {
  const siblingMs = await amongSiblings(browser, program);
  await using member = await Member.create(program);
  await member.start();
  await fill(member.endpoint);
  await using running = await startConsole(member.endpoint);
  const firstViewMs: number[] = [];
  const levelMs: number[] = [];
  const frameMs: number[] = [];
  for (let view = 0; view < views; view++) {
    // What runs in the page to measure it is text, which its policy forbids.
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
const siblingOf = (at: number): string => `all/${String(at).padStart(6, "0")}`;

/** From the first view, as after a click on a link; the keys are spread over the level, up to its last one. */
async function amongSiblings(browser: Browser, program: Program): Promise<number[]> {
  await using member = await Member.create(program);
  await member.start();
  await putAll(
    member.endpoint,
    Array.from({ length: siblings }, (_, at) => siblingOf(at)),
  );
  await using running = await startConsole(member.endpoint);
  const samples: number[] = [];
  for (let view = 1; view <= views; view++) {
    const page = await browser.newPage({ bypassCSP: true });
    await open(page, running.address);
    const key = siblingOf((view * siblings) / views - 1);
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

/** Runs in the page: scrolls through the whole list, and resolves with the milliseconds between pictures. */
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
