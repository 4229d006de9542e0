/** Builds the documentation site below a path, as GitHub Pages serves it, and uses it in Chromium without any network. */
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import axe from "axe-core";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { startBrowser } from "../console/console.js";
import { hasBrowser } from "../console/fixture.js";
import { root } from "../docs/pages.js";
import { isNightly } from "../support/settings.js";

const base = "http://localhost/litecd/";
const screens = [
  { name: "a desktop", viewport: { width: 1440, height: 900 }, colorScheme: "light" },
  { name: "a phone in dark mode", viewport: { width: 375, height: 700 }, colorScheme: "dark" },
] as const;

let site: string;
let pages: string[];
let browser: Browser;

/** Returns the file that a static server would send, or undefined. */
function findFile(url: string): string | undefined {
  const path = join(
    site,
    url
      .slice(base.length)
      .replace(/#.*/, "")
      .replace(/(?<=^|\/)$/, "index.html"),
  );
  return url.startsWith(base) && existsSync(path) ? path : undefined;
}

/** Opens a tab that can load only the site's files. `problems` collects other requests and the page's errors. */
async function openTab({ viewport, colorScheme }: (typeof screens)[number]) {
  const page = await browser.newPage({ viewport, colorScheme, reducedMotion: "reduce" });
  const problems: string[] = [];
  page.on("pageerror", ({ message }) => problems.push(message));
  page.on("console", (line) => line.type() === "error" && problems.push(line.text()));
  await page.route("**", (route) => {
    const path = findFile(route.request().url());
    if (path === undefined) problems.push(`requested ${route.request().url()}`);
    return path === undefined ? route.abort() : route.fulfill({ path });
  });
  const visit = async (path: string) => {
    await page.goto(base + path);
    await page.waitForFunction(`document.querySelector("#app").__vue_app__ !== undefined`);
  };
  return { page, problems, visit, [Symbol.asyncDispose]: () => page.close() };
}

async function findViolations(page: Page): Promise<string[]> {
  await page.waitForFunction("document.getAnimations().length === 0");
  await page.evaluate(axe.source);
  const { violations }: axe.AxeResults = await page.evaluate(`axe.run({ resultTypes: ["violations"] })`);
  return violations.map(({ id, nodes }) => `${id}: ${nodes[0]?.html} ${nodes[0]?.failureSummary}`);
}

describe.skipIf(!hasBrowser)("the site", { timeout: 120_000 }, () => {
  beforeAll(async () => {
    site = mkdtempSync(join(tmpdir(), "litecd-site-"));
    // .ci/run hides the certificates from the tests.
    const { LITECD_BUILD_CA_CERTS, NODE_EXTRA_CA_CERTS = LITECD_BUILD_CA_CERTS } = process.env;
    const env = { ...process.env, NODE_EXTRA_CA_CERTS, NODE_ENV: undefined, LITECD_SITE_BASE: "/litecd" };
    await promisify(execFile)("npm", ["run", "site", "--", "--out", site], { cwd: root, env });
    pages = readdirSync(site, { recursive: true, encoding: "utf8" }).filter((path) => path.endsWith(".html"));
    browser = await startBrowser();
    return () => browser.close();
  }, 900_000);
  afterAll(() => rmSync(site, { recursive: true }));

  it("has no broken link or anchor", () => {
    const links = pages.flatMap((page) =>
      [...readFileSync(join(site, page), "utf8").matchAll(/<(?:a|img)\b[^>]* (?:href|src)="(?!https:)([^"]*)"/g)].map(
        ([, link = ""]) => new URL(link, base + page),
      ),
    );
    const broken = [...new Set(links.map(String))].filter((link) => {
      const [file, anchor] = [findFile(link), link.split("#")[1]];
      return file === undefined || (anchor !== undefined && !readFileSync(file, "utf8").includes(` id="${anchor}"`));
    });
    expect(links.length).toBeGreaterThan(1_000);
    expect(broken).toEqual([]);
  });

  it("leads from what litecd is through the first steps to the guides", async () => {
    await using tab = await openTab(screens[0]);
    await tab.visit("");
    const titles = ["What litecd is", "Install", "A first key", "A first program", "A first cluster", "litectl in ten"];
    for (const title of titles) {
      await tab.page.getByRole("heading", { level: 1, name: title }).waitFor();
      await tab.page.locator(".pager-link.next").click();
    }
    expect(tab.problems).toEqual([]);
  });

  it("opens a group of the navigation with the keyboard", async () => {
    await using tab = await openTab(screens[0]);
    await tab.visit("");
    await tab.page.getByRole("button", { name: "Operations guides", expanded: false }).press("Enter");
    await tab.page.getByRole("link", { name: "Troubleshooting" }).click();
    await tab.page.getByRole("heading", { level: 1, name: "Troubleshooting" }).waitFor();
    expect(tab.problems).toEqual([]);
  });

  it("shows no comment of a generator", () => {
    expect(pages.filter((page) => readFileSync(join(site, page), "utf8").includes("&lt;!--"))).toEqual([]);
  });

  it("copies only the commands of a console session", async () => {
    await using tab = await openTab(screens[0]);
    await tab.page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
    await tab.visit("start/first-key.html");
    const block = tab.page.locator(".language-console").first();
    expect(await block.locator("code").textContent()).toMatch(/^\$ litectl put greeting hello\nOK\n/);
    await block.getByRole("button").click();
    const copied = () => tab.page.evaluate("navigator.clipboard.readText()");
    await expect.poll(copied).toBe("litectl put greeting hello\nlitectl get greeting\n");
  });

  it.each([
    ["createClient", "api/client.html#createclient"],
    ["--listen-client-urls", "reference/server-flags.html"],
    ["litecd_build_info", "reference/metrics.html"],
    ["kubeadm", "guides/kubernetes-datastore.html"],
    ["own CA", "guides/kubernetes-datastore.html#use-your-own-ca"],
    ["deleted namespace", "guides/kubernetes-datastore.html#restore-a-deleted-namespace"],
  ])("finds the definition of %s first", async (query, target) => {
    await using tab = await openTab(screens[0]);
    await tab.visit("");
    await tab.page.getByRole("button", { name: "Search" }).click();
    await tab.page.getByRole("combobox").fill(query);
    expect(await tab.page.getByRole("option").first().getAttribute("href")).toContain(target);
  });

  describe.each(screens)("on $name", (screen) => {
    it("has accessible pages that fit the screen", { timeout: 1_800_000 }, async () => {
      const sample = [
        "index.html",
        "start/first-program.html",
        "guides/snapshots.html",
        "api/cache.html",
        "examples/service/service.mjs.html",
        "404.html",
      ];
      await using tab = await openTab(screen);
      for (const path of isNightly ? pages : sample) {
        await tab.visit(path);
        expect.soft(await findViolations(tab.page), path).toEqual([]);
        expect.soft(await tab.page.evaluate("document.documentElement.scrollWidth"), path).toBe(screen.viewport.width);
      }
      expect(await tab.page.locator("html.dark").count()).toBe(screen.colorScheme === "dark" ? 1 : 0);
      expect(tab.problems).toEqual([]);
    });

    it.each([
      ["database space exceeded", "writes-fail-with-database-space-exceeded"],
      ["no leader", "clients-get-no-leader"],
      ["etcdserver: no leader", "clients-get-no-leader"],
    ])("finds the troubleshooting entry first for '%s'", async (query, anchor) => {
      await using tab = await openTab(screen);
      await tab.visit("");
      await tab.page.getByRole("button", { name: "Search" }).click();
      await tab.page.getByRole("combobox").fill(query);
      await tab.page.getByRole("option").first().waitFor();
      expect(await findViolations(tab.page)).toEqual([]);
      await tab.page.keyboard.press("Enter");
      await expect.poll(() => tab.page.url()).toBe(`${base}guides/troubleshooting.html#${anchor}`);
      expect(tab.problems).toEqual([]);
    });
  });
});
