#!/usr/bin/env node
/**
 * `npm run picture`: takes the README's console screenshot, docs/console.png. Uses three members, sample keys for a small shop, and
 * chromium and pngquant from the PATH.
 */
import { execFileSync, execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";

const bin = (name) => fileURLToPath(new URL(`../bin/${name}.js`, import.meta.url));
const picture = fileURLToPath(new URL("../docs/console.png", import.meta.url));
const children = [];
// Keep the current user's contexts and favourites out of the screenshot.
const home = await mkdtemp(join(tmpdir(), "litecd-picture-"));
Object.assign(process.env, { XDG_CONFIG_HOME: home, XDG_STATE_HOME: home });
const waitMsMax = 20_000;

const before = [
  `put shop/config/database '{"host":"db1.internal","port":5432,"replicas":7,"tls":true}'`,
  `put shop/config/currency EUR`,
  `put shop/config/limits '{"items":50}'`,
  `put shop/deployed 2.14.0`,
  ...Array.from({ length: 24 }, (_, at) => `put shop/orders/${1000 + at} '{"items":${1 + (at % 5)}}'`),
  ...["api", "pay", "web"].map(
    (name) => `put shop/services/${name}/1 '{"url":"http://${name}-1.internal"}' --ttl 3600s`,
  ),
  `put users/ada '{"name":"Ada"}'`,
  `put users/grace '{"name":"Grace"}'`,
];
const change = `
put shop/config/database '{"host":"db1.internal","port":5432,"replicas":99,"tls":true}'
put shop/deployed 2.15.0

`;

try {
  const { endpoints } = (await startProgram("litecd", ["--dev", "3"], /ETCDCTL_ENDPOINTS=(?<endpoints>\S+)/)).groups;
  const litectl = (args, input) => runProgram("litectl", ["--endpoints", endpoints, ...args], input);
  await litectl(["shell"], `${before.join("\n")}\n`);
  await litectl(["txn"], change);
  await runProgram("litectl", ["context", "add", "shop", "--endpoints", endpoints]);
  await runProgram("litectl", ["context", "add", "staging", "--endpoints", endpoints]);
  const flags = ["--context", "shop", "--no-open", "--write", "--link-port", "0"];
  const { address } = (await startProgram("litectl", ["console", ...flags], /(?<address>http\S+)\n/)).groups;
  await takeScreenshot(address);
  console.log(picture);
} finally {
  for (const child of children) child.kill("SIGINT");
  await Promise.all(children.map((child) => child.exitCode ?? once(child, "close")));
  await rm(home, { recursive: true });
}

async function takeScreenshot(address) {
  const executablePath = execSync("command -v chromium", { encoding: "utf8" }).trim();
  const browser = await chromium.launch({ executablePath, args: ["--no-sandbox"] });
  try {
    const page = await browser.newPage({ viewport: { width: 1180, height: 740 } });
    page.setDefaultTimeout(waitMsMax);
    await page.goto(address);
    await page.getByRole("treeitem", { name: "shop/" }).click();
    await page.getByRole("treeitem", { name: "config/" }).click();
    await page.getByRole("treeitem", { name: "database" }).click();
    await page.getByRole("button", { name: "Favourite" }).click();
    await page.getByRole("button", { name: /replicas 7/ }).click();
    await page.getByRole("link", { name: "shop/deployed" }).waitFor();
    await page.getByText("Healthy").waitFor();
    await page.mouse.move(0, 0);
    await page.screenshot({ path: picture, animations: "disabled" });
    // A small palette makes the file a third of the size, and the npm package includes it.
    execFileSync("pngquant", ["--force", "--strip", "--nofs", "--output", picture, "96", picture]);
  } finally {
    await browser.close();
  }
}

/** Starts a program and resolves with the match once its output matches `ready`. */
function startProgram(name, args, ready) {
  const child = spawn(process.execPath, [bin(name), ...args], { stdio: ["ignore", "pipe", "inherit"] });
  children.push(child);
  let output = "";
  return new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error(`timed out waiting for ${name} to start: ${output}`)), waitMsMax).unref();
    child.stdout.on("data", (chunk) => {
      output += chunk;
      const found = ready.exec(output);
      if (found !== null) resolve(found);
    });
  });
}

async function runProgram(name, args, input) {
  const child = spawn(process.execPath, [bin(name), ...args], { stdio: ["pipe", "ignore", "inherit"] });
  child.stdin.end(input);
  const [code] = await once(child, "close");
  if (code !== 0) throw new Error(`${name} ${args.join(" ")} exited with code ${code}`);
}
