/** Password login, token refresh and TLS against real servers. */
import { readFileSync } from "node:fs";
import { afterAll, beforeAll, expect, it } from "vitest";
import { createClient, type EtcdClient, type LogEntry } from "../../../src/client/index.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { hourMs } from "../../support/timing.js";
import { onTargets, withServer } from "../on-targets.js";

const root = { username: "root", password: "secret" };

const guest = { username: "guest", password: (): Promise<string> => Promise.resolve("guest") };

/** Returns the number of Authenticate calls that the server has received. */
async function loginCount(server: RealEtcd): Promise<number> {
  const text = await (await fetch(`${server.endpoint}/metrics`)).text();
  const pattern = /^grpc_server_started_total\{.*grpc_method="Authenticate".*\} (\d+)/m;
  return Number(pattern.exec(text)?.[1] ?? 0);
}

onTargets("authentication", (target) => {
  let server: RealEtcd;
  let setup: EtcdClient;
  let admin: EtcdClient;
  withServer(target, (started) => ({ server, client: setup } = started), { flags: ["--bcrypt-cost=4"] });
  beforeAll(async () => {
    const { auth } = setup.raw;
    await auth.userAdd({ name: "root", password: "secret", options: {} });
    await auth.userGrantRole({ user: "root", role: "root" });
    await auth.userAdd({ name: "guest", password: "guest", options: {} });
    await auth.authEnable({});
    admin = createClient({ endpoints: server.endpoint, auth: root });
  });
  afterAll(() => admin.close());

  it("logs in once for concurrent calls", async () => {
    await using client = createClient({ endpoints: server.endpoint, auth: root });
    const before = await loginCount(server);
    await Promise.all(Array.from({ length: 50 }, (_, index) => client.put(`login/${index}`, "1")));
    expect(await loginCount(server)).toBe(before + 1);
  });

  it("reports a wrong password without retrying", async () => {
    await using client = createClient({ endpoints: server.endpoint, auth: { username: "root", password: "wrong" } });
    const before = await loginCount(server);
    await expect(client.get("x")).rejects.toMatchObject({
      code: "AuthFailed",
      grpcStatus: 3,
      outcome: "not-applied",
    });
    expect(await loginCount(server)).toBe(before + 1);
  });

  it("reports a missing permission for calls and watches", async () => {
    await using client = createClient({ endpoints: server.endpoint, auth: guest });
    await expect(client.put("x", "1")).rejects.toMatchObject({
      code: "PermissionDenied",
      grpcStatus: 7,
      outcome: "not-applied",
    });
    await using watch = client.watch("x");
    await expect(watch[Symbol.asyncIterator]().next()).rejects.toMatchObject({
      code: "PermissionDenied",
      serverMessage: "etcdserver: permission denied",
    });
    await using raw = client.raw.watch({ key: new TextEncoder().encode("x") });
    const responses = [];
    for await (const response of raw) responses.push(response);
    expect(responses).toMatchObject([
      {
        created: true,
        canceled: true,
        cancelReason: "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
      },
    ]);
  });

  it("reports that the server requires a user", async () => {
    await using client = createClient({ endpoints: server.endpoint });
    await expect(client.get("x")).rejects.toMatchObject({
      code: "UserEmpty",
      serverMessage: "etcdserver: user name is empty",
    });
  });

  it("calls the token provider again if its token is rejected", async () => {
    const tokens = ["nonsense.1"];
    const token = async (): Promise<string> =>
      tokens.shift() ?? (await admin.raw.auth.authenticate({ name: "root", password: "secret" })).token;
    await using client = createClient({ endpoints: server.endpoint, auth: { token } });
    await client.put("token", "1");
    expect(tokens).toEqual([]);
  });
});

onTargets("TLS", (target) => {
  let server: RealEtcd;
  withServer(target, (started) => ({ server } = started), { tls: "self-signed" });

  it("accepts CA certificates as a file, a string or bytes", async () => {
    const file = server.certificateFile;
    const text = readFileSync(file, "utf8");
    for (const ca of [{ file }, text, new TextEncoder().encode(text)]) {
      await using client = createClient({ endpoints: server.endpoint, tls: { ca } });
      expect(await client.get("tls")).toBeUndefined();
    }
  });

  it("rejects a certificate that is untrusted or issued for another name", async () => {
    await using strict = createClient({ endpoints: server.endpoint });
    await expect(strict.get("x", { timeoutMs: hourMs })).rejects.toMatchObject({ code: "ConnectFailed" });
    const tls = { ca: { file: server.certificateFile }, serverName: "other.example" };
    await using named = createClient({ endpoints: server.endpoint, tls });
    await expect(named.get("x", { timeoutMs: hourMs })).rejects.toThrow("ERR_TLS_CERT_ALTNAME_INVALID");
  });

  it("skips verification with insecureSkipVerify and logs a warning", async () => {
    const entries: LogEntry[] = [];
    const log = (entry: LogEntry): void => void entries.push(entry);
    await using client = createClient({ endpoints: server.endpoint, tls: { insecureSkipVerify: true }, log });
    expect(await client.get("tls")).toBeUndefined();
    expect(entries).toMatchObject([{ level: "warn", message: expect.stringContaining("is not verified") }]);
  });
});
