/** Tests `--decode` with output to a pipe. */
import { expect, it } from "vitest";
import { bytes } from "../../../src/client/index.js";
import { configMap, deployment, zipped } from "../../admin/values/sample-values.js";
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
    expect(await run("get", "app/db", "--decode", "xml")).toMatchObject({ exitCode: 4 });
  });

  it("separates objects in YAML, describes an encrypted one, and summarizes changes by their fields", async () => {
    const { header } = await server.client.as(bytes).put("k8s/a", deployment(5));
    await server.client.as(bytes).put("k8s/a", deployment(3, 2));
    await server.client.put("k8s/b", "k8s:enc:kms:v2:data");
    expect(await output("get", "k8s/", "--prefix", "--print-value-only", "--decode=yaml")).toBe(
      "---\napiVersion: apps/v1\nkind: Deployment\nmetadata:\n  name: web\n  generation: 2\nspec:\n  replicas: 3\n  selector: null\n  template: null\n" +
        "---\n(binary, 19 B, encrypted by Kubernetes with kms)\n",
    );
    const flags = ["--values", "--decode=yaml"];
    expect(await output("history", "--prefix", "k8s/a", ...flags)).toContain("changed k8s/a: spec.replicas 5 → 3");
    const { stdout } = await run("diff", "--prefix=k8s/a", `--rev=${header.revision}`, ...flags);
    expect(stdout).toMatch(/ {2}\+ {2}replicas: 3\n.*\n.*\n {2}spec.replicas 5 → 3\n/);
  });
}, putSampleKeys);
