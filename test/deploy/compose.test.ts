/** deploy/compose/compose.yml is valid for Docker Compose, and its commands create a cluster in network namespaces. */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { hasNamespaces } from "../support/network/namespaces.js";
import { isInPath } from "../support/programs.js";
import { type Container, Engine, parseVoters, succeeded } from "./containers.js";

interface Service {
  readonly command: readonly string[];
  readonly entrypoint: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly healthcheck: { readonly test: readonly string[] };
  readonly volumes: readonly { source: string; target: string; read_only?: boolean }[];
}

interface Project {
  readonly services: Readonly<Record<string, Service>>;
  readonly volumes: object;
}

function load(file: string, ...flags: string[]): Project {
  const path = fileURLToPath(new URL(`../../deploy/${file}`, import.meta.url));
  const text = execFileSync("docker-compose", ["--file", path, ...flags, "config", "--format=json"]).toString();
  // The output is itself a Compose file, in which "$" is escaped.
  return JSON.parse(text.replaceAll("$$", "$")) as Project;
}

// Debian has only Compose version 1, so CI installs the program only if micromamba is available.
describe.skipIf(!isInPath("docker-compose"))("compose/compose.yml", { timeout: 300_000 }, () => {
  it("runs only litecd join on docker compose up", () => {
    const { services } = load("compose/compose.yml");
    expect(Object.values(services).map(({ command }) => command[0])).toEqual(["join", "join", "join"]);
  });

  it.skipIf(!hasNamespaces)("creates a cluster once, which the first member rejoins with an empty volume", async () => {
    const { services } = load("compose/compose.yml", "--profile=init");
    await using engine = await Engine.create();
    const create = async (name: string): Promise<Container & Service> => {
      const service = services[name];
      if (service === undefined) throw new Error(`no service ${name}`);
      const mounts = service.volumes.map((one) => ({
        volume: one.source,
        path: one.target,
        isReadOnly: one.read_only === true,
      }));
      return { ...service, ...engine.container(await engine.machine([name]), { env: service.environment, mounts }) };
    };
    const healthy = (member: Container & Service): Promise<void> =>
      engine.until(() => member.exec(member.healthcheck.test.slice(1)));

    const members = await Promise.all([create("member1"), create("member2"), create("member3")]);
    const [first] = members;
    for (const member of members) member.start(member.command);
    expect((await first.exec(first.healthcheck.test.slice(1))).code).toBe(1);
    const init = await create("init");
    await succeeded(init.exec(init.entrypoint));
    await Promise.all(members.map(healthy));
    const litectl = engine.client(await succeeded(first.exec(["cat", "data/admin.json"])), "member1");
    await litectl("put", "colour", "blue");

    await first.remove();
    engine.deleteVolume("member1");
    const again = await create("init");
    expect(await again.exec(again.entrypoint)).toMatchObject({ code: 2, stderr: expect.stringContaining("exists") });
    const replacement = await create("member1");
    replacement.start(replacement.command);
    await healthy(replacement);
    expect(await litectl("get", "colour")).toBe("colour\nblue\n");
    expect(Object.keys(parseVoters(await litectl("member", "list"))).toSorted()).toEqual([
      "member1",
      "member2",
      "member3",
    ]);
  });
});
