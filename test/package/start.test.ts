/** `npm start` starts a server, forwards its flags, and prints working example commands. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { root } from "./installed.js";

const commandsIn = (text: string) => text.match(/node bin\/litectl\.js .*/g) ?? [];
const versionOutput = (script: string) => String(execFileSync(process.execPath, [script, "--version"], { cwd: root }));

it("prints no hint before the version", () => {
  expect(versionOutput("scripts/start.mjs")).toBe(versionOutput("bin/litecd.js"));
});

it("starts a development cluster, and prints the README's put and get", async () => {
  const server = spawn(process.execPath, ["scripts/start.mjs", "--dev", "3"], { cwd: root });
  const closed = once(server, "close");
  onTestFinished(async () => {
    server.kill("SIGTERM");
    await closed;
  });
  let printed = "";
  server.stdout.on("data", (chunk) => (printed += chunk));
  const exported = /export ETCDCTL_ENDPOINTS=(\S+)\n/;
  await expect.poll(() => printed).toMatch(exported);

  const commands = commandsIn(printed);
  expect(commands).toEqual(commandsIn(readFileSync(join(root, "README.md"), "utf8")));
  const env = { ...process.env, ETCDCTL_ENDPOINTS: exported.exec(printed)?.[1] };
  const run = (command: string) =>
    execFileSync(process.execPath, command.split(" ").slice(1), { cwd: root, env, encoding: "utf8" });
  expect(commands.map(run)).toEqual(["OK\n", "greeting\nhello\n"]);
});
