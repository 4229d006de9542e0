/** Endpoint URLs: every form that etcdctl accepts works, invalid forms fail immediately, and passwords are never shown. */
import { createServer } from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, type EtcdClient, optionsFromEnv } from "../../../src/client/index.js";
import { splitEndpoints } from "../../../src/client/transport/endpoint-urls.js";
import { etcdctl } from "../../cli/etcdctl.js";
import { type GrpcStub, startGrpcStub } from "../../support/network/grpc-stub.js";
import { onlyServer } from "../../support/settings.js";

let stub: GrpcStub;
let port: string;
beforeAll(async () => {
  stub = await startGrpcStub();
  port = new URL(stub.endpoint).port;
});
afterAll(() => stub[Symbol.asyncDispose]());

const secret = "hunter2";

/** Returns "ok" if a read succeeds, otherwise the messages and stacks of the error and its causes. */
async function outcome(client: EtcdClient): Promise<string> {
  try {
    await client.get("x", { timeoutMs: 15_000 });
    return "ok";
  } catch (error) {
    const texts: string[] = [];
    for (let at: unknown = error; at instanceof Error; at = at.cause) texts.push(`${at.message} ${at.stack}`);
    return texts.join("\n");
  }
}

describe("forms that etcdctl connects to", () => {
  it.each([
    `http://root:${secret}@127.0.0.1:PORT`,
    `http://root:${secret}@more@127.0.0.1:PORT`,
    "http://127.0.0.1:PORT?a=b",
    "http://127.0.0.1:PORT/#part",
    "http://127.0.0.1:PORT/a/path",
    "HTTP://127.0.0.1:PORT",
    "http://127.0.0.1:0PORT",
    "http://:PORT",
    ":PORT",
  ])("%s", async (form) => {
    const endpoint = form.replace("PORT", port);
    await using client = createClient({ endpoints: endpoint });
    expect(await outcome(client)).toBe("ok");
    expect(client.endpoints.join()).not.toContain(secret);
    client.setEndpoints([endpoint]);
    expect(client.endpoints.join()).not.toContain(secret);
    await client.get("x", { target: { endpoint } });
    await using fromEnv = createClient(optionsFromEnv({ ETCDCTL_ENDPOINTS: endpoint }));
    expect(await outcome(fromEnv)).toBe("ok");
    if (onlyServer === "litecd") return;
    expect(await etcdctl(["put", "k", "v", "--endpoints", endpoint, "--command-timeout", "15s"])).toMatchObject({
      exitCode: 0,
    });
  });
});

describe("invalid endpoints fail immediately with a specific error", () => {
  it.each([
    ["http://127.0.0.1:99999", 'invalid port "99999": expected a number from 1 to 65535'],
    ["127.0.0.1:abc", 'invalid port "abc"'],
    ["http://127.0.0.1:", 'invalid port ""'],
    ["//127.0.0.1:2379", "missing scheme"],
    ["ftp://127.0.0.1:2379", 'unknown scheme "ftp": use http, https, unix or unixs'],
    ["http://", "missing host"],
    ["::1:2379", "put an IPv6 address in brackets"],
    ["http://127.0.0 .1:2379", "the host contains a space"],
    [`http://root:${secret}/a@127.0.0.1:2379`, "encode these characters as %2F, %3F and %23"],
    [`http://root:${secret}#a@127.0.0.1:2379`, "encode these characters as %2F, %3F and %23"],
    [`ftp://root:${secret}@127.0.0.1:2379`, 'unknown scheme "ftp"'],
  ])("%s", async (endpoint, expected) => {
    await using client = createClient({ endpoints: endpoint });
    const result = await outcome(client);
    expect(result).toContain(expected);
    expect(result).not.toContain("timed out after");
    expect(result).not.toContain(secret);
  });

  it("unless another endpoint works", async () => {
    await using client = createClient({ endpoints: ["http://127.0.0.1:99999", stub.endpoint] });
    for (let attempt = 0; attempt < 4; attempt++) expect(await outcome(client)).toBe("ok");
  });

  it("https:// to a plaintext server that closes the connection, as etcd does", async () => {
    // Accepts only connections that start with the HTTP/2 preface.
    const plaintextServer = createServer((socket) => {
      socket.on("error", () => socket.destroy());
      socket.once("data", (bytes) => {
        if (!bytes.toString("latin1").startsWith("PRI ")) socket.resetAndDestroy();
        else socket.end(Buffer.of(0, 0, 0, 4, 0, 0, 0, 0, 0));
      });
    });
    await new Promise<void>((resolve) => void plaintextServer.listen(0, "127.0.0.1", resolve));
    const address = plaintextServer.address() as { port: number };
    await using client = createClient({ endpoints: `https://127.0.0.1:${address.port}` });
    const result = await outcome(client);
    await new Promise((resolve) => void plaintextServer.close(resolve));
    expect(result).toContain("the server does not use TLS: use http://");
    expect(result).not.toContain("timed out after");
  });
});

describe("a list of endpoints", () => {
  it.each([
    [`http://root:${secret},x@a:1, b:2`, ["http://a:1", "b:2"]],
    [`http://a:1,https://root:${secret}@b:2`, ["http://a:1", "https://b:2"]],
    [`root:${secret}@a:1`, ["a:1"]],
    [`etcd+srv://root:${secret}@example.com?service=blue`, ["etcd+srv://example.com?service=blue"]],
    ["unix:/run/a@b?c.sock", ["unix:/run/a@b?c.sock"]],
  ])("%s", (text, list) => {
    expect(splitEndpoints([text])).toEqual(list);
    expect(splitEndpoints(splitEndpoints([text]))).toEqual(list);
  });
});
