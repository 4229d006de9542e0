/** `createClient` with the contents of a bundle file. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { formatBundle } from "../../src/certificates/bundle.js";
import { type ClientBundle, createClient, type LogEntry } from "../../src/client/index.js";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";

let server: TestServer;
let bundle: ClientBundle;

beforeAll(async () => {
  server = await startTestServer({ tls: true });
  bundle = JSON.parse(formatBundle({ endpoints: [server.endpoint], ...server.tls } as never)) as ClientBundle;
});
afterAll(() => server.close());

describe("a bundle", () => {
  it("connects with its certificates, together with other options and without a warning", async () => {
    const logged: LogEntry[] = [];
    await using client = createClient({ ...bundle, namespace: "app/", log: (entry) => logged.push(entry) });
    await client.put("a", "1");
    await using plain = createClient(bundle);
    expect((await plain.get("app/a"))?.value).toBe("1");
    expect(logged.filter(({ level }) => level === "warn")).toEqual([]);
  });

  it("is combined with the tls option", async () => {
    await using client = createClient({ ...bundle, tls: { serverName: "other.example" } });
    await expect(client.get("a")).rejects.toThrow("is not valid for other.example");
  });

  it.each([
    [{ format: "litecd-client-bundle-2" }, "the bundle has a newer format"],
    [{ key: undefined }, `the bundle's "key" is missing`],
    [{ ca: "ca.crt" }, `the bundle's "ca" is missing or is not in PEM format`],
  ])("with %o is refused", (change, message) => {
    expect(() => createClient({ ...bundle, ...change } as ClientBundle)).toThrow(message);
  });
});
