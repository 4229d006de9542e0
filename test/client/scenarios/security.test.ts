/** Token expiry, non-retryable authentication errors, certificate rotation and unresponsive ports. */
import { rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { inspect } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import {
  type ConnectionMessage,
  createClient,
  type EtcdClient,
  type LogEntry,
  observe,
} from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { TestCa } from "../../support/certificates.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { hourMs } from "../../support/timing.js";
import { onTargets } from "../on-targets.js";

const root = { username: "root", password: "root's own password" };
const guest = { username: "guest", password: "guest's own password" };

/** Returns the number of calls to `method` that the server has received. */
async function served(server: RealEtcd, method: string): Promise<number> {
  const text = await (await fetch(`${server.endpoint}/metrics`)).text();
  const pattern = new RegExp(`^grpc_server_started_total\\{.*grpc_method="${method}".*\\} (\\d+)`, "m");
  return Number(pattern.exec(text)?.[1] ?? 0);
}

/** Replaces a file atomically, as cert-manager and certbot do. */
async function put(file: string, text: string): Promise<void> {
  await writeFile(`${file}.new`, text);
  await rename(`${file}.new`, file);
}

onTargets("security scenarios", (target) => {
  describe("authentication", () => {
    let server: RealEtcd;
    let admin: EtcdClient;
    beforeAll(async () => {
      server = await target.start({ flags: ["--auth-token-ttl=2", "--bcrypt-cost=4"] });
      await using setup = createClient({ endpoints: server.endpoint });
      await setup.auth.users.add(root.username, { password: root.password });
      await setup.auth.roles.add("root");
      await setup.auth.users.grant(root.username, "root");
      await setup.auth.users.add(guest.username, { password: guest.password });
      await setup.auth.enable();
      admin = createClient({ endpoints: server.endpoint, auth: root });
    });
    afterAll(async () => {
      await admin.close();
      await server.stop();
    });

    /** A token expires two seconds after its last use. Waits until a token issued now is rejected. */
    const tokensExpired = async (): Promise<void> => {
      const { token } = await admin.raw.auth.authenticate({ name: root.username, password: root.password });
      const startMs = performance.now();
      await expect.poll(() => performance.now() - startMs, { interval: 100 }).toBeGreaterThan(3_500);
      await using stale = createClient({ endpoints: server.endpoint, auth: { token } });
      await expect(stale.get("x")).rejects.toMatchObject({ code: "InvalidAuthToken", grpcStatus: 16 });
    };

    it("logs in once per token expiry: for fifty calls, for one call, and for a watch that reconnects", async () => {
      await using proxy = await startTcpProxy(server.endpoint);
      // The poll for a fence would keep the token in use, so that it never expired.
      await using client = createClient({ endpoints: proxy.endpoint, auth: root, followMoves: false });
      await using watch = client.watch("renewed");
      await watch.started;
      await tokensExpired();
      let before = await served(server, "Authenticate");
      await Promise.all(Array.from({ length: 50 }, (_, index) => client.put(`expired/${index}`, "1")));
      expect(await served(server, "Authenticate")).toBe(before + 1);
      await tokensExpired();
      before = await served(server, "Authenticate");
      proxy.cut();
      expect(await client.get("expired/1")).toMatchObject({ value: "1" });
      await client.put("renewed", "1");
      for await (const event of watch.events()) {
        expect(event).toMatchObject({ kv: { value: "1" } });
        break;
      }
      expect(await served(server, "Authenticate")).toBe(before + 1);
    });

    it("a wrong password and a missing permission throw typed errors, are not retried and reveal no secret", async () => {
      const wrong = { username: root.username, password: "nobody's password" };
      const entries: LogEntry[] = [];
      const log = (entry: LogEntry): void => void entries.push(entry);
      await using wrongClient = createClient({ endpoints: server.endpoint, auth: wrong, log });
      const logins = await served(server, "Authenticate");
      const refused = await wrongClient.get("x").catch((cause: unknown) => cause);
      expect(refused).toMatchObject({ code: "AuthFailed", grpcStatus: 3, outcome: "not-applied", retryable: false });
      expect(await served(server, "Authenticate")).toBeLessThanOrEqual(logins + 2);
      await expect(Promise.all(Array.from({ length: 50 }, () => wrongClient.get("x")))).rejects.toMatchObject({
        code: "AuthFailed",
      });
      expect(await served(server, "Authenticate")).toBeLessThanOrEqual(logins + 4);
      await using client = createClient({ endpoints: server.endpoint, auth: guest, log });
      const ranges = await served(server, "Range");
      const forbidden = await client.list({ prefix: "x/" }).catch((cause: unknown) => cause);
      expect(forbidden).toMatchObject({
        code: "PermissionDenied",
        grpcStatus: 7,
        outcome: "not-applied",
        retryable: false,
      });
      expect(await served(server, "Range")).toBeLessThanOrEqual(ranges + 2);
      const output = inspect([refused, forbidden, entries], { depth: 12, showHidden: true });
      expect(output).toContain("AuthFailed");
      for (const secret of [wrong.password, guest.password]) expect(output).not.toContain(secret);
    });
  });

  describe("TLS", () => {
    let authority: TestCa;
    let server: RealEtcd;
    beforeAll(async () => {
      authority = await TestCa.create("scenario CA");
      const { certFile, keyFile } = await authority.issue({ commonName: "server" });
      const tls = { certFile, keyFile, trustedCaFile: authority.caFile, client: await authority.issue() };
      server = await target.start({ tls });
    });
    afterAll(async () => {
      await server.stop();
      authority.remove();
    });

    it("uses a client certificate that was rotated on disk for the next connection", async () => {
      const files = {
        certFile: join(authority.directory, "client.crt"),
        keyFile: join(authority.directory, "client.key"),
      };
      const lifeSeconds = 4;
      const first = await authority.issue({
        commonName: "first",
        validHours: { from: -1, until: lifeSeconds / 3_600 },
      });
      await put(files.certFile, first.cert);
      await put(files.keyFile, first.key);
      await using proxy = await startTcpProxy(server.endpoint);
      const endpoint = proxy.endpoint.replace("http:", "https:");
      const tls = { ca: authority.ca, cert: { file: files.certFile }, key: { file: files.keyFile } };
      await using client = createClient({ endpoints: endpoint, tls });
      await client.put("rotated", "1");
      const second = await authority.issue({ commonName: "second" });
      await put(files.certFile, second.cert);
      await put(files.keyFile, second.key);
      const old = { ca: authority.ca, cert: first.cert, key: first.key };
      const refused = async (): Promise<unknown> => {
        await using late = createClient({ endpoints: endpoint, tls: old });
        return await late.get("rotated", { timeoutMs: 1_000 }).catch((error: Error) => error.message);
      };
      await expect.poll(refused, { timeout: 10_000, interval: 250 }).toMatch(/client certificate tls\.cert/);
      proxy.cut();
      expect(await client.get("rotated")).toMatchObject({ value: "1" });
    });

    it("reports that the server requires a client certificate", async () => {
      await using client = createClient({ endpoints: server.endpoint, tls: { ca: authority.ca } });
      await expect(client.get("x")).rejects.toMatchObject({
        code: "ConnectFailed",
        outcome: "not-applied",
        message: expect.stringContaining("client certificate"),
      });
    });

    it("fails to connect to an unresponsive port after connectTimeoutMs", async () => {
      const connectTimeoutMs = 300;
      await using proxy = await startTcpProxy(server.endpoint);
      proxy.admit("silent");
      const endpoint = proxy.endpoint.replace("http:", "https:");
      const failures: ConnectionMessage[] = [];
      using _ = observe("litecd:connection", (message) => {
        if (message.endpoint === endpoint && message.type === "failed") failures.push(message);
      });
      await using client = createClient({ endpoints: endpoint, tls: { ca: authority.ca }, connectTimeoutMs });
      client.get("x", { timeoutMs: hourMs }).catch(() => undefined);
      await expect.poll(() => failures[0]?.cause?.message).toBe(`connection timed out after ${connectTimeoutMs} ms`);
      expect(failures[0]?.durationMs).toBeGreaterThan(0.8 * connectTimeoutMs);
      await expect(client.get("x", { timeoutMs: 100 })).rejects.toMatchObject({
        code: "ConnectFailed",
        outcome: "not-applied",
      });
    });
  });
});
