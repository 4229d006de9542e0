/** The agent's Kubernetes client never mistakes a failure for a missing object, and never forces a write. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { createCa, createPair, validFor } from "../../src/certificates/issue.js";
import { KubernetesApi, parseQuantity } from "../../src/kubernetes/api.js";

async function startServer(...responses: [status: number, body: string][]) {
  const validity = validFor(3_600_000, Date.now());
  const ca = await createCa("test", validity);
  const pair = await createPair(ca, { ...validity, commonName: "api", hosts: ["127.0.0.1"], usages: ["server"] });
  const requests: { url: string | undefined; body: string }[] = [];
  const server = createServer(pair, (request, response) => {
    void text(request).then((body) => {
      requests.push({ url: request.url, body });
      const [status = 500, content] = responses.shift() ?? [];
      response.writeHead(status, { connection: "close" }).end(content);
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const credentialsDir = mkdtempSync(join(tmpdir(), "litecd-api-"));
  onTestFinished(() => {
    server.close();
    rmSync(credentialsDir, { recursive: true });
  });
  for (const [file, content] of Object.entries({ token: "t", namespace: "shop", "ca.crt": ca.cert }))
    writeFileSync(join(credentialsDir, file), content);
  const port = `${(server.address() as AddressInfo).port}`;
  const { signal } = new AbortController();
  return { requests, api: new KubernetesApi({ host: "127.0.0.1", port, credentialsDir, signal }) };
}

it("reports an object as missing only if the API server says so", async () => {
  const { api } = await startServer(
    [404, '{"reason":"NotFound"}'],
    [404, "404 page not found"],
    [403, '{"message":"forbidden","metadata":{}}'],
    [200, '{"data":{"password":"c2Vj'],
  );
  expect(await api.get("ConfigMap", "a")).toBeUndefined();
  for (const reason of ["unexpected response with status 404", "forbidden", "unexpected response with status 200"])
    await expect(api.get("Secret", "a")).rejects.toThrow(new RegExp(`^cannot read Secret a: ${reason}$`));
});

it("creates with a new field manager and without force, and updates only the version that it has read", async () => {
  const stored: [number, string] = [200, '{"metadata":{}}'];
  const { api, requests } = await startServer(stored, [409, '{"message":"conflict"}'], stored);
  const change = { kind: "ConfigMap", name: "record", labels: {}, data: { id: "1" } } as const;
  await api.write(change, undefined);
  await expect(api.write(change, undefined)).rejects.toThrow("conflict");
  await api.write(change, { version: "7", createdMs: 0, data: {} });
  const [first, second, update] = requests;
  expect(first?.url).toMatch(/^\/api\/v1\/namespaces\/shop\/configmaps\/record\?fieldManager=[\w-]+$/);
  expect(second?.url).not.toBe(first?.url);
  expect(JSON.parse(update?.body ?? "")).toEqual({ metadata: { resourceVersion: "7" }, data: { id: "1" } });
});

it("parses the quantities of a claim", () => {
  const texts = ["20Gi", "500M", "8k", "1Ki", "2Ti", "1e9", "12345", "1288490188800m", "", "1GB"];
  const bytes = [20 * 2 ** 30, 5e8, 8000, 1024, 2 ** 41, 1e9, 12_345, 1_288_490_189, undefined, undefined];
  expect(texts.map(parseQuantity)).toEqual(bytes);
});
