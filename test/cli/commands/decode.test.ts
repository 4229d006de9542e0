/** Tests `--decode` with output to a pipe. */
import { expect, it } from "vitest";
import { configMap, zipped } from "../../admin/values/sample-values.js";
import { onServers } from "./on-servers.js";
import { putSampleKeys } from "./sample-keys.js";

const [objectText, zippedText] = [configMap.toString(), zipped.toString()];

onServers((server) => {
  const { run, output } = server;
  it("decodes values with --decode, and prints them raw without it", async () => {
    await server.client.raw.kv.put({ key: Buffer.from("values/object"), value: configMap });
    await server.client.raw.kv.put({ key: Buffer.from("values/zipped"), value: zipped });
    const values = ["get", "values/", "--prefix", "--print-value-only"];
    const { stdout } = await run(...values);
    expect(stdout).toBe(`${objectText}\n${zippedText}\n`);
    expect(await output(...values, "--decode", "gzip")).toBe(`${objectText}\n{"a":1}\n`);
    expect(await output(...values, "--decode", "k8s")).toContain('    "name": "web-1",\n    "namespace": "shop",\n');
    expect(await output("get", "app/db", "--decode", "json")).toBe(
      'app/db\n{\n  "host": "db1.local",\n  "port": 5432\n}\n',
    );
    expect(await run("get", "app/db", "--decode", "yaml")).toMatchObject({ exitCode: 4 });
  });
}, putSampleKeys);
