/** Fixture for browser tests: a member, its console and a page, plus the error and accessibility checks that every page must pass. */
import axe from "axe-core";
import type { Browser, BrowserContextOptions, Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, expect } from "vitest";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { etcdIn, Member, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { underTest } from "../support/settings.js";
import { browserFile, type RunningConsole, startBrowser, startConsole } from "./console.js";

export const hasBrowser = browserFile !== undefined || process.env["CI"] === "true";
export const servers: readonly Program[] = underTest([residentLitecd, etcdIn(realEtcdDirectory)]);

export class ConsoleFixture {
  member!: Member;
  client!: EtcdClient;
  /** A console that was started with --write. */
  running!: RunningConsole;
  page!: Page;
  private browser!: Browser;
  /** Uncaught page errors and console messages, such as Content Security Policy violations. */
  private readonly pageErrors: string[] = [];

  /** Registers hooks for the enclosing `describe`. Each test starts with an empty store. */
  constructor(program: Program) {
    beforeAll(async () => {
      this.member = await Member.create(program);
      [this.browser] = await Promise.all([startBrowser(), this.member.start()]);
      this.client = createClient({ endpoints: this.member.endpoint });
      this.running = await startConsole(this.member.endpoint, ["--write"]);
    });
    afterEach(async () => {
      await Promise.all(this.browser.contexts().map((context) => context.close()));
      await this.client.delete({ all: true });
      expect(this.pageErrors.splice(0)).toEqual([]);
    });
    afterAll(async () => {
      await this.browser?.close();
      await this.running?.[Symbol.asyncDispose]();
      await this.client?.close();
      await this.member?.dispose();
    });
  }

  async put(values: Readonly<Record<string, string>>): Promise<void> {
    for (const [key, value] of Object.entries(values)) await this.client.put(key, value);
  }

  async stored(key: string): Promise<string | undefined> {
    return (await this.client.get(key))?.value;
  }

  async keys(): Promise<string[]> {
    return (await this.client.list({ all: true }, { keysOnly: true })).kvs.map(({ key }) => key);
  }

  /** Opens the console at a route such as "/keys/a", in a new browser context. */
  async open(
    route = "",
    { address = this.running.address, ...options }: BrowserContextOptions & { address?: string } = {},
  ): Promise<Page> {
    const permissions = ["clipboard-read", "clipboard-write"];
    const context = await this.browser.newContext({
      viewport: { width: 1280, height: 800 },
      reducedMotion: "reduce",
      permissions,
      ...options,
    });
    const page = await context.newPage();
    page.setDefaultTimeout(15_000);
    page.on("pageerror", (error) => void this.pageErrors.push(error.message));
    page.on("console", (message) => {
      if (!message.text().startsWith("Failed to load resource")) this.pageErrors.push(message.text());
    });
    await page.goto(address + route);
    this.page = page;
    return page;
  }

  async go(route: string): Promise<void> {
    await this.page.evaluate(`location.hash = ${JSON.stringify(route)}`);
  }

  button(name: string | RegExp): Locator {
    return this.page.getByRole("button", { name, exact: true });
  }

  /** Locates a value or one side of a diff that contains `text`. */
  textbox(name: string, text: string): Locator {
    return this.page.getByRole("textbox", { name, exact: true }).filter({ hasText: text });
  }

  async choose(menu: string, item: string): Promise<void> {
    await this.button(menu).click();
    await this.page.getByRole("menuitem", { name: item, exact: true }).click();
  }

  clipboard(): Promise<string> {
    return this.page.evaluate("navigator.clipboard.readText()");
  }

  /** Runs all axe accessibility rules, and the contrast rule again in dark mode. Fails on any violation. */
  async audit(): Promise<void> {
    const { page } = this;
    if (!(await page.evaluate(`"axe" in window`))) await page.evaluate(axe.source);
    const run = (options: axe.RunOptions): Promise<axe.AxeResults> =>
      page.evaluate(`axe.run(${JSON.stringify({ ...options, resultTypes: ["violations"] })})`);
    const light = await run({});
    await page.emulateMedia({ colorScheme: "dark" });
    const dark = await run({ runOnly: ["color-contrast"] });
    await page.emulateMedia({ colorScheme: "light" });
    expect(
      [...light.violations, ...dark.violations].map(
        ({ id, nodes }) => `${id}: ${nodes[0]?.html} ${nodes[0]?.failureSummary}`,
      ),
    ).toEqual([]);
  }
}
