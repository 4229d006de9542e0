/** Tests `endpoint status --litecd-version`. */
import { describe, expect, it } from "vitest";
import { litecdVersion } from "../../../src/base/versions.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { freePort } from "../../support/free-ports.js";
import { Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { serverTargets } from "../servers.js";

const status = (endpoint: string, ...flags: readonly string[]) =>
  litectl(["endpoint", "status", "--endpoints", endpoint, ...flags]);

describe.each(serverTargets)("on $name", ({ name, program }) => {
  it("adds the litecd version and commit to every format, and only on request", async () => {
    const member = await Member.create(program);
    try {
      await member.start();
      // A server that runs from the sources has the commit "unknown". test/release/commit.test.ts covers builds.
      const { litecdcommit } = (await (await fetch(`http://${member.endpoint}/version`)).json()) as Record<
        string,
        string
      >;
      const [version, commit] = name.includes("litecd") ? [litecdVersion, litecdcommit] : ["none", "none"];
      const shown = async (format: string) => (await status(member.endpoint, "-w", format, "--litecd-version")).stdout;
      expect(await shown("simple")).toMatch(new RegExp(`, false, ${version}, ${commit}\n$`));
      expect(await shown("table")).toMatch(
        new RegExp(`LITECD VERSION │ +LITECD COMMIT +│\n.*\n.* ${version} │ +${commit} │\n`),
      );
      expect(await shown("fields")).toContain(`\n"LitecdVersion" : "${version}"\n"LitecdCommit" : "${commit}"\n`);
      expect(JSON.parse(await shown("json"))).toMatchObject([{ LitecdVersion: version, LitecdCommit: commit }]);
      for (const format of ["simple", "table", "fields", "json"]) {
        expect((await status(member.endpoint, "-w", format)).stdout).not.toMatch(/litecd|none/i);
      }
    } finally {
      await member.dispose();
    }
  });
});

it("prints the status and fails if the endpoint serves no /version", async () => {
  const config = { listenClientHttpUrls: [`http://127.0.0.1:${await freePort()}`] };
  await using server = await startTestServer({ config });
  const { exitCode, stdout, stderr } = await status(server.endpoint, "--litecd-version");
  expect([exitCode, stdout]).toEqual([1, expect.stringMatching(/, 3\.7\.0, .*, unknown, unknown\n$/)]);
  expect(stderr).toMatch(/^Failed to get the litecd version of endpoint \S+ from \/version/);
});
