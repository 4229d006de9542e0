/** Follows the guide's recipes for Traefik and CoreDNS with the real programs. Only the addresses differ from the guide. */
import { execFile, spawn } from "node:child_process";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import * as http from "node:http";
import * as https from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { describe, expect, it, onTestFailed, onTestFinished } from "vitest";
import { parse, stringify } from "yaml";
import { serverTargets } from "../cli/servers.js";
import { freePort } from "../support/free-ports.js";
import { inShell, litectl, Member, type Program } from "../support/member.js";
import { isInPath } from "../support/programs.js";
import { readPage } from "./pages.js";

/** Starts a server, and returns the parts of a recipe. `replacements` maps texts of the guide to those of this run. */
async function prepare(heading: string, program: Program, replacements: Record<string, string>) {
  const directory = await mkdtemp(join(tmpdir(), "litectl-recipe-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const member = await Member.create(program);
  onTestFinished(() => member[Symbol.asyncDispose]());
  await member.start();
  const section = Object.entries({ "127.0.0.1:2379": member.endpoint, ...replacements }).reduce(
    (result, [documented, actual]) => result.replaceAll(documented, actual),
    readPage("docs/guides/configuration.md").split(`## ${heading}\n`)[1]?.split("\n## ")[0] ?? "",
  );
  const block = (language: string): string => section.split(`\`\`\`${language}\n`)[1]?.split("```")[0] ?? "";
  const [applyCommand, startCommand] = block("sh").split("\n");
  const env = { PATH: process.env["PATH"], HOME: directory, ETCDCTL_ENDPOINTS: member.endpoint };
  const shell = (script = "") =>
    promisify(execFile)("sh", ["-c", `litectl() { ${inShell(litectl)} "$@"; }; ${script}`], { cwd: directory, env });
  const save = (name: string, content: string) => writeFile(join(directory, name), content);
  /** Returns a function that returns the program's output so far. */
  const start = (flags = ""): (() => string) => {
    const child = spawn("sh", ["-c", `exec ${startCommand} ${flags} 2>&1`], { cwd: directory, env });
    const closed = once(child, "close");
    let log = "";
    child.stdout.setEncoding("utf8").on("data", (chunk: string) => (log += chunk));
    onTestFailed(() => console.log(log));
    onTestFinished(async () => void (child.kill("SIGKILL"), await closed));
    return () => log;
  };
  return { block, shell, save, start, apply: () => shell(applyCommand) };
}

/** Starts a web server that responds with its name and the path, and returns its URL. */
async function backend(name: string): Promise<string> {
  const server = http.createServer(({ url }, response) => response.end(`${name} ${url}`)).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

describe.each(serverTargets)("with $name", ({ program }) => {
  it.runIf(isInPath("traefik"))("Traefik routes by the applied file, with TLS, and follows changes", async () => {
    const [port, first, second] = [await freePort(), await backend("first"), await backend("second")];
    const recipe = await prepare("Configure Traefik", program, {
      ":8443": `127.0.0.1:${port}`,
      "http://127.0.0.1:3000": first,
    });
    const get = (protocol: typeof http | typeof https): Promise<string> =>
      new Promise((resolve, reject) => {
        const options = {
          host: "127.0.0.1",
          port,
          headers: { host: "shop.example.com" },
          agent: false,
          rejectUnauthorized: false,
        };
        protocol.get(options, (response) => resolve(text(response))).on("error", reject);
      });
    await recipe.save("routes.yaml", recipe.block("yaml"));
    await recipe.apply();
    const log = recipe.start(
      "--log.format=json --global.checkNewVersion=false --providers.providersThrottleDuration=10ms",
    );
    await expect.poll(() => get(https)).toBe("first /");
    expect(await get(http)).toContain("404");
    const exported = await recipe.shell("litectl export --prefix traefik/ --format yaml --layout traefik");
    const routes = parse(recipe.block("yaml"));
    expect(parse(exported.stdout)).toEqual(routes);

    // Each middleware adds its name to the front of the path, which shows their order.
    const names = Array.from({ length: 12 }, (_, at) => `m${at}`);
    routes.http.middlewares = Object.fromEntries(names.map((name) => [name, { addPrefix: { prefix: `/${name}` } }]));
    routes.http.routers.shop.middlewares = names;
    routes.http.services.shop.loadBalancer.servers = [{ url: second }];
    await recipe.save("routes.yaml", stringify(routes));
    await recipe.apply();
    await expect.poll(() => get(https)).toBe(`second /${names.toReversed().join("/")}/`);

    // A shorter list replaces the stored list without --prune.
    const update = async (layout: string): Promise<unknown> => {
      await recipe.save("routes.yaml", stringify(routes));
      return await recipe.shell(`litectl apply -f routes.yaml --prefix traefik/ --layout ${layout}`);
    };
    routes.http.routers.shop.middlewares = ["m1", "m2"];
    await update("traefik");
    await expect.poll(() => get(https)).toBe("second /m2/m1/");

    // Traefik rejects the whole configuration for a setting that apply refuses.
    routes.http.routers.shop.priority = "high";
    await expect(update("traefik")).rejects.toThrow("needs an integer");
    await update("traefik-unchecked");
    await expect.poll(log).toContain('parsing \\"high\\"');

    Object.assign(routes.http.routers.shop, { middlewares: ["m7"], tls: undefined, priority: undefined });
    await recipe.save("routes.yaml", stringify({ ...routes, tcp: {} }));
    await recipe.apply();
    await expect.poll(() => get(http)).toBe("second /m7/");
  });

  it.runIf(isInPath("coredns"))("CoreDNS serves records from the applied file, and follows changes", async () => {
    // The reservation holds this port for UDP on 127.0.0.1.
    const port = await freePort();
    const recipe = await prepare("Configure CoreDNS", program, { ":1053 {": `:${port} {\n  bind 127.0.0.2` });
    const resolver = new Resolver({ timeout: 1_000, tries: 1 });
    resolver.setServers([`127.0.0.2:${port}`]);
    await recipe.save("zone.yaml", recipe.block("yaml"));
    await recipe.save("Corefile", recipe.block("text"));
    await recipe.apply();
    recipe.start();
    await expect
      .poll(() => resolver.resolve4("www.example.com", { ttl: true }))
      .toEqual([{ address: "192.0.2.10", ttl: 60 }]);
    expect((await resolver.resolve4("db.example.com")).toSorted()).toEqual(["192.0.2.21", "192.0.2.22"]);
    await recipe.save("zone.yaml", recipe.block("yaml").replace(/db\/a.*/, ""));
    await recipe.apply();
    expect(await resolver.resolve4("db.example.com")).toEqual(["192.0.2.22"]);
  });
});
