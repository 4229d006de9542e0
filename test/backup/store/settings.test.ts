/** Backup URLs, the `AWS_*` variables and the shared credentials file. */

import { once } from "node:events";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createPlainServer } from "node:http";
import { createServer } from "node:https";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { findCredentials } from "../../../src/backup/store/credentials/find.js";
import { findProxy } from "../../../src/backup/store/http-proxy.js";
import { openStore } from "../../../src/backup/store/open.js";
import { findBucketAddress } from "../../../src/backup/store/s3-address.js";
import { isStoreUrl, parseStoreUrl, type S3Location } from "../../../src/backup/store/url.js";
import { loopbackNames, TestCa } from "../../support/certificates.js";
import { listenDuringTest } from "../../support/network/foreign-servers.js";
import { scratchDirectory, signal } from "./streams.js";

const keys = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "hunter2" };

describe("a backup URL", () => {
  it.each([
    ["s3://b", { url: "s3://b", bucket: "b", prefix: "" }],
    ["S3://b/p/a%20b/", { url: "s3://b/p/a%20b", prefix: "p/a b/" }],
    ["s3://b/me@host?region=auto&path-style=false", { url: "s3://b/me@host", region: "auto", isPathStyle: false }],
    ["s3://b/p/?endpoint=http://[::1]:9000", { url: "s3://b/p", endpoint: "http://[::1]:9000" }],
    ["file:///srv/a b/", { url: "file:///srv/a b", path: "/srv/a b" }],
    ["file://localhost/srv/a%23b", { url: "file:///srv/a%23b", path: "/srv/a#b" }],
  ])("%s is parsed", (text, expected) => {
    expect(isStoreUrl(text)).toBe(true);
    expect(parseStoreUrl(text)).toMatchObject(expected);
  });

  it.each([
    ["/srv/backup", "use s3://"],
    ["https://id:hunter2@host/b", "use s3://"],
    ["s3://", "bucket name"],
    ["s3://host:9000/b", "?endpoint="],
    ["s3://id:hunter2@b/p", "must not contain credentials"],
    ["s3://id:hunter2/more@b/p", "must not contain credentials"],
    ["s3://b/p?secret-key=hunter2", "must not contain credentials"],
    ["s3://b/p?endpoint=https://id:hunter2@host", "must not contain credentials"],
    ["s3://b/p?endpoint=host:9000", "use https://HOST"],
    ["s3://b/p?regoin=x", 'unknown option "regoin"'],
    ["s3://b/p?region=a&region=b", "given twice"],
    ["s3://b/p?region=", "region name"],
    ["s3://b/p?path-style=yes", "true or false"],
    ["s3://b/p?proxy=http://id:hunter2@host", "use proxy=env"],
    ["s3://b/p?sse=kms", "sse must be"],
    ["s3://b/p?kms-key=k", "unknown option"],
    ["s3://b/p?sse=AES256&sse-kms-key-id=k", "needs sse=aws:kms"],
    ["s3://b/p?sse=aws:kms&sse-kms-key-id=a%0Ab", "ID, alias or ARN"],
    ["s3://b/p/%2e%2e/q", "must not contain"],
    ["s3://b//p", "must not contain"],
    ["s3://b/100%", "%25"],
    ["s3://b/p#q", "%23"],
    ["s3://b/p\n", "control character"],
    ["file://srv/backup", "three slashes"],
    ["file:///srv/backup?region=x", "no options"],
  ])("%j is refused", (text, message) => {
    expect(() => parseStoreUrl(text)).toThrow(message);
    expect(() => parseStoreUrl(text)).not.toThrow("hunter2");
  });
});

const list = async (query: string, env: Record<string, string>, until = signal) => {
  const store = await openStore(`s3://b?${query}`, { env: { ...keys, ...env }, retryMs: 0 });
  using _ = { [Symbol.dispose]: () => store.close() };
  return [...(await store.folders("", until)), ...(await store.folders("", until))];
};

describe("an HTTP proxy", () => {
  const login = `Basic ${btoa("me:hunter2/@")}`;

  it.each([
    ["s3.a.test", "*", true],
    ["s3.a.test", "b.test, A.test", true],
    ["s3.a.test", "*.a.test:443", true],
    ["s3.a.test", "a.test:80,3.a.test,", false],
    ["10.1.2.3", "10.0.0.0/8", true],
    ["10.1.2.3", "2.3,10.0.0.0/16,10.0.0.0/99,10.0.0.0/,::/0", false],
    ["[fd00::1]:9000", "[fd00::1]:9000", true],
    ["[fd00::443]", "fd00::443", true],
  ])("is bypassed for %s with NO_PROXY=%s: %s", (host, NO_PROXY, isDirect) => {
    const proxy = findProxy(new URL(`https://${host}`), { https_proxy: "proxy.test:3128", NO_PROXY });
    expect(proxy?.host).toBe(isDirect ? undefined : "proxy.test:3128");
  });

  it.each(["socks5://me:hunter2@host", "http://me:12/hunter2@host"])("cannot be %s", (HTTPS_PROXY) => {
    expect(() => findProxy(new URL("https://a.test"), { HTTPS_PROXY })).toThrow(/^invalid HTTPS_PROXY(?!.*hunter2)/);
  });

  it("forwards plain requests, but only with proxy=env", async () => {
    const seen: unknown[] = [];
    const address = await listenDuringTest(
      createPlainServer(({ url, headers }, response) => {
        seen.push([url?.split("?")[0], headers["proxy-authorization"]]);
        response.end("<ListBucketResult/>");
      }),
    );
    for (const option of ["", "&proxy=env"])
      await list(`endpoint=http://${address}${option}`, { HTTP_PROXY: `http://me:hunter2%2F%40@${address}` });
    expect(seen.slice(1, 3)).toEqual([
      ["/b", undefined],
      [`http://${address}/b`, login],
    ]);
  });

  it.each(["http", "https"])(
    "with %s reuses a tunnel, in which the server's certificate is checked",
    async (scheme) => {
      const ca = await TestCa.create("private");
      onTestFinished(() => ca.remove());
      const issue = (name: string) => ca.issue({ commonName: "s3", names: [name] });
      const server = await listenDuringTest(
        createServer(await issue("DNS:localhost"), (_, response) => response.end("<ListBucketResult/>")),
      );
      const port = Number(server.split(":")[1]);
      const proxy = scheme === "http" ? createPlainServer() : createServer(await issue("IP:127.0.0.1"));
      const tunnels: unknown[] = [];
      proxy.on("connect", ({ url, headers }, socket: Socket) => {
        tunnels.push(url);
        socket.write(`HTTP/1.1 ${headers["proxy-authorization"] === login ? 200 : 407} Status\r\n\r\n`);
        pipeline(socket, connect(port, "127.0.0.1"), socket, () => {});
      });
      const address = await listenDuringTest(proxy);
      const listAt = (host: string, password = "hunter2%2F%40") =>
        list(`proxy=env&endpoint=https://${host}:${port}`, {
          AWS_CA_BUNDLE: ca.caFile,
          HTTPS_PROXY: `${scheme}://me:${password}@${address}`,
        });
      await listAt("localhost");
      expect(tunnels).toEqual([`localhost:${port}`]);
      await expect(listAt("127.0.0.1")).rejects.toThrow(`(through the proxy ${address}) is for another host`);
      await expect(listAt("localhost", "hunter2")).rejects.toThrow(`: the proxy ${address} returned HTTP 407`);
    },
  );

  it("is disconnected if a request ends while it waits for the tunnel", async () => {
    const [proxy, stop] = [createPlainServer(), new AbortController()];
    const HTTPS_PROXY = await listenDuringTest(proxy);
    const outcome = list(`proxy=env&endpoint=https://${HTTPS_PROXY}`, { HTTPS_PROXY }, stop.signal).catch(String);
    const [, socket] = (await once(proxy, "connect")) as [unknown, Socket];
    stop.abort("stopped");
    await once(socket.resume(), "end");
    socket.destroy();
    expect(await outcome).toBe("stopped");
  });
});

const find = (url: string, env: Record<string, string>) => findBucketAddress(parseStoreUrl(url) as S3Location, env);

const withProfile = (settings: string, more: Record<string, string> = {}) => {
  const env = { HOME: homeWith(""), AWS_PROFILE: "p", AWS_EC2_METADATA_DISABLED: "true", ...more };
  writeFileSync(join(env.HOME, ".aws/config"), `[profile p]\n${settings}`);
  return find("s3://b", env);
};

describe("the address of a bucket", () => {
  const both = { AWS_ENDPOINT_URL_S3: "http://s3.test/base/", AWS_ENDPOINT_URL: "http://all.test" };

  it.each([
    ["s3://b", {}, "https://b.s3.us-east-1.amazonaws.com"],
    ["s3://b", { AWS_REGION: "", AWS_DEFAULT_REGION: "cn-north-1" }, "https://b.s3.cn-north-1.amazonaws.com.cn"],
    ["s3://a.b", { AWS_REGION: "one", AWS_DEFAULT_REGION: "two" }, "https://s3.one.amazonaws.com/a.b"],
    ["s3://b?region=url&path-style=true", { AWS_REGION: "env" }, "https://s3.url.amazonaws.com/b"],
    ["s3://b", { AWS_ENDPOINT_URL: "http://all.test" }, "http://all.test/b"],
    ["s3://b", { AWS_USE_FIPS_ENDPOINT: "true" }, "https://b.s3-fips.us-east-1.amazonaws.com"],
    ["s3://a.b", { AWS_USE_DUALSTACK_ENDPOINT: "True" }, "https://s3.dualstack.us-east-1.amazonaws.com/a.b"],
    ["s3://b", { AWS_CONFIG_FILE: import.meta.dirname }, "https://b.s3.us-east-1.amazonaws.com"],
    ["s3://b", both, "http://s3.test/base/b"],
    ["s3://b?endpoint=https://url.test:9000&path-style=false", both, "https://b.url.test:9000"],
  ])("%s with %j is %s", async (url, env, expected) => {
    expect((await find(url, env)).url).toBe(expected);
  });

  it.each([
    ["s3://b", { AWS_ENDPOINT_URL: "minio:9000" }, "invalid AWS_ENDPOINT_URL: use https://"],
    ["s3://b", { AWS_USE_FIPS_ENDPOINT: "1" }, "invalid AWS_USE_FIPS_ENDPOINT: use true or false"],
    ["s3://b?region=cn-north-1", { AWS_USE_FIPS_ENDPOINT: "true" }, "has no FIPS endpoint"],
    ["s3://b", { ...both, AWS_USE_DUALSTACK_ENDPOINT: "true" }, "cannot apply to the endpoint in AWS_ENDPOINT_URL_S3"],
    ["s3://b", { AWS_REGION: "a/b" }, "invalid AWS_REGION"],
    ["s3://b", { AWS_CA_BUNDLE: import.meta.dirname }, "cannot read AWS_CA_BUNDLE"],
    ["s3://b?endpoint=http://127.0.0.1&path-style=false", {}, "needs an endpoint with a host name"],
  ])("%s with %j is refused", async (url, env, message) => {
    await expect(find(url, env)).rejects.toThrow(message);
  });

  it("follows the profile's FIPS and dual-stack settings, unless a variable overrides them", async () => {
    const env = { HOME: homeWith(""), AWS_PROFILE: "p" };
    writeFileSync(join(env.HOME, ".aws/config"), "[profile p]\nuse_fips_endpoint=true\nuse_dualstack_endpoint=true");
    expect((await find("s3://b", env)).url).toBe("https://b.s3-fips.dualstack.us-east-1.amazonaws.com");
    const overridden = { ...env, AWS_USE_FIPS_ENDPOINT: "false" };
    expect((await find("s3://b", overridden)).url).toBe("https://b.s3.dualstack.us-east-1.amazonaws.com");
    writeFileSync(join(env.HOME, ".aws/config"), "[profile p]\ns3 =\n  use_dualstack_endpoint = true");
    expect((await find("s3://b", env)).url).toBe("https://b.s3.dualstack.us-east-1.amazonaws.com");
  });

  const minio = "region=local\nendpoint_url=http://minio.test";

  it.each([
    [minio, {}, "http://minio.test/b", "local"],
    ["Region = local\nENDPOINT_URL = http://minio.test", {}, "http://minio.test/b", "local"],
    [`[profile  q]\n${minio}`, { AWS_PROFILE: "q" }, "http://minio.test/b", "local"],
    [minio, { AWS_ENDPOINT_URL: "http://env.test", AWS_DEFAULT_REGION: "env" }, "http://env.test/b", "env"],
    [minio, { AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "true" }, "https://b.s3.local.amazonaws.com", "local"],
    [`${minio}\nservices=s\n[services s]\ns3 =\n  endpoint_url = http://s3.test`, {}, "http://s3.test/b", "local"],
    [`${minio}\nservices=s\n[services s]\nsts =\n  endpoint_url = http://sts.test`, {}, "http://minio.test/b", "local"],
  ])("follows the profile %j with %j", async (settings, env, url, region) => {
    expect(await withProfile(settings, env)).toMatchObject({ url, region });
  });

  it.each([
    ["endpoint_url=minio:9000", {}, 'invalid endpoint_url of profile "p"'],
    ["region=a/b", {}, 'invalid region of profile "p"'],
    ["services=typo", {}, "has no [services typo]"],
    ["ca_bundle=/missing", {}, 'cannot read ca_bundle of profile "p"'],
    [minio, { AWS_PROFILE: "typo" }, 'there is no profile "typo"'],
    [minio, { AWS_CONFIG_FILE: import.meta.dirname }, "cannot read the S3 config file"],
  ])("is refused for the profile %j with %j", async (settings, env, message) => {
    await expect(withProfile(settings, env)).rejects.toThrow(message);
  });

  it("is trusted only with the CA in AWS_CA_BUNDLE", async () => {
    const ca = await TestCa.create("private");
    onTestFinished(() => ca.remove());
    const { cert, key } = await ca.issue({ commonName: "s3", names: loopbackNames });
    const address = await listenDuringTest(
      createServer({ cert, key }, (_, response) => response.end("<ListBucketResult/>")),
    );
    const url = `s3://b?endpoint=https://${address.replace("127.0.0.1", "localhost")}`;
    const trusting = await openStore(url, { env: { ...keys, AWS_CA_BUNDLE: ca.caFile } });
    expect(await trusting.folders("", signal)).toEqual([]);
    await expect((await openStore(url, { env: keys })).folders("", signal)).rejects.toMatchObject({
      kind: "refused",
      message: expect.stringContaining("set AWS_CA_BUNDLE"),
    });
  });

  it("is refused if its certificate is for another host", async () => {
    const ca = await TestCa.create("private");
    onTestFinished(() => ca.remove());
    const address = await listenDuringTest(createServer(await ca.issue({ commonName: "s3", names: ["s3.example"] })));
    const store = await openStore(`s3://b?endpoint=https://${address}`, { env: { ...keys, AWS_CA_BUNDLE: ca.caFile } });
    await expect(store.folders("", signal)).rejects.toThrow(`the certificate of ${address} is for another host`);
  });

  it("is reported if it has the scheme http but needs TLS", async () => {
    const server = createPlainServer((_, response) => response.writeHead(400).end("Plain HTTP on an HTTPS port"));
    const store = await openStore(`s3://b?endpoint=http://${await listenDuringTest(server)}`, { env: keys });
    await expect(store.folders("", signal)).rejects.toThrow("must start with https://");
  });

  it("is reported if it has the scheme https but no TLS", async () => {
    const url = `s3://b?endpoint=https://${await listenDuringTest(createPlainServer())}`;
    await expect((await openStore(url, { env: keys })).folders("", signal)).rejects.toThrow("does not use TLS");
  });
});

const variant = { useFipsEndpoint: false, useDualstackEndpoint: false };
const bucket = { variant, url: "http://127.0.0.1/b", region: "us-east-1", ca: undefined, endpoint: "", proxyEnv: {} };
const credentialsIn = async (env: Record<string, string>) =>
  await (await findCredentials({ env }, bucket)).get(false, signal);
function homeWith(text: string): string {
  const home = scratchDirectory();
  mkdirSync(join(home, ".aws"));
  writeFileSync(join(home, ".aws/credentials"), text);
  return home;
}

describe("credentials", () => {
  const file = [
    "\uFEFF# comment",
    "[default]",
    "aws_access_key_id = first",
    "aws_secret_access_key = a/b+c",
    "[other] ; comment",
    "AWS_ACCESS_KEY_ID=second",
    "aws_secret_access_key=x#y # comment",
    "aws_session_token=t==",
    "[role]",
    "role_arn = arn",
    "[half]",
    "aws_secret_access_key = hunter2",
  ].join("\r\n");

  it("outlast their file, whose loss is reported once", async () => {
    const HOME = homeWith(file);
    const onStaleCredentials = vi.fn();
    const source = await findCredentials({ env: { HOME, AWS_PROFILE: "other" }, onStaleCredentials }, bucket);
    const first = await source.get(true, signal);
    rmSync(join(HOME, ".aws/credentials"));
    expect([await source.get(true, signal), await source.get(true, signal)]).toEqual([first, first]);
    expect(onStaleCredentials.mock.calls).toEqual([
      [expect.stringMatching(/no profile "other".*a restart would fail/)],
    ]);
    writeFileSync(join(HOME, ".aws/credentials"), file);
    await source.get(true, signal);
    expect(onStaleCredentials.mock.calls.slice(1)).toEqual([[undefined]]);
  });

  it("come from the environment first, and otherwise from a profile", async () => {
    const HOME = homeWith(file);
    expect(await credentialsIn({ HOME, AWS_PROFILE: "other", ...keys, AWS_ACCESS_KEY_ID: "id\n" })).toEqual({
      accessKeyId: "id",
      secretAccessKey: "hunter2",
    });
    expect(await credentialsIn({ HOME })).toEqual({ accessKeyId: "first", secretAccessKey: "a/b+c" });
    expect(
      await credentialsIn({ HOME, AWS_SHARED_CREDENTIALS_FILE: "~/.aws/credentials", AWS_PROFILE: "other" }),
    ).toEqual({
      accessKeyId: "second",
      secretAccessKey: "x#y",
      sessionToken: "t==",
    });
  });

  it.each([
    [{ HOME: "" }, "or use an IAM role"],
    [{ HOME: "", AWS_PROFILE: "other" }, 'there is no profile "other"'],
    [{ AWS_CONFIG_FILE: import.meta.dirname }, "cannot read the S3 config file"],
    [{ HOME: import.meta.dirname }, "no S3 credentials: set AWS_ACCESS_KEY_ID"],
    [{ AWS_SECRET_ACCESS_KEY: "hunter2" }, "AWS_ACCESS_KEY_ID is not set"],
    [{ ...keys, AWS_SESSION_TOKEN: "hunter2\nx" }, "AWS_SESSION_TOKEN contains a control"],
    [{ AWS_SHARED_CREDENTIALS_FILE: "absent" }, "cannot read the S3 credentials file absent"],
    [{ AWS_PROFILE: "absent" }, 'there is no profile "absent"'],
    [{ AWS_PROFILE: "role" }, "has a role_arn"],
    [{ AWS_PROFILE: "half" }, 'aws_access_key_id of profile "half"'],
  ])("are refused with %j", async (env, message) => {
    const finding = credentialsIn({ HOME: homeWith(file), ...env });
    await expect(finding).rejects.toThrow(message);
    await expect(finding).rejects.not.toThrow("hunter2");
  });
});
