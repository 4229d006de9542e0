/** The library in Bun and Deno. The test installs both from npm, about 200 MB. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type Project, packedProject } from "./installed.js";

/** Uses a test server with TLS, a client, a watch, and two leases of which only one is renewed. */
const program = `
import { createClient } from "litecd";
import { startTestServer } from "litecd/testing";

const server = await startTestServer({ tls: "mutual" });
const client = createClient({ endpoints: server.endpoint, tls: server.tls });
const { header } = await client.put("key", "value");
console.log((await client.get("key")).value);

const [kept, left] = [await client.leases.grant(1), await client.leases.grant(1)];
await client.put("kept", "", { lease: kept });
await client.put("left", "", { lease: left });
left.release();
for await (const event of client.watch({ all: true }, { from: header.revision }).events()) {
  console.log(event.type, event.type === "put" ? event.kv.key : event.key);
  if (event.type === "delete") break;
}
console.log(await client.count("kept"));
await client.close();
await server.close();
`;

describe("the library", () => {
  let project: Project;
  beforeAll(async () => {
    project = await packedProject();
    const about = { name: "user", private: true, allowScripts: { bun: true, deno: true } };
    await writeFile(join(project.directory, "package.json"), JSON.stringify(about));
    const packages = [project.tarball, "better-sqlite3@13", "bun@1.5", "deno@2.9"];
    await project.command("npm", ["install", "--no-audit", "--no-fund", "--prefer-offline", "--silent", ...packages]);
    await writeFile(join(project.directory, "program.mjs"), program);
  }, 300_000);
  afterAll(() => project[Symbol.asyncDispose]());

  it.each([
    { runtime: "bun", flags: ["run"] },
    { runtime: "deno", flags: ["run", "--allow-all", "--node-modules-dir=manual"] },
  ])("works in $runtime: test server, TLS, client, watch and lease", async ({ runtime, flags }) => {
    const { stdout } = await project.command(`node_modules/.bin/${runtime}`, [...flags, "program.mjs"]);
    expect(stdout.split("\n")).toEqual(["value", "put key", "put kept", "put left", "delete left", "1", ""]);
  });
});
