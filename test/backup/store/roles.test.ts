/** The credentials of IAM roles. Requests go only to services on loopback; the addresses at AWS are compared, and never contacted. */
import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { Socket } from "node:net";
import { join } from "node:path";
import { inspect } from "node:util";
import { exportJWK, generateKeyPair, SignJWT } from "jose";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { findCredentials as findInProcess } from "../../../src/backup/store/credentials/find.js";
import { findAgentUrl } from "../../../src/backup/store/credentials/providers.js";
import { openStore } from "../../../src/backup/store/open.js";
import type { BucketAddress } from "../../../src/backup/store/s3-address.js";
import type { StoreOptions } from "../../../src/backup/store/types.js";
import { startCredentialService } from "../../support/backup/credential-service.js";
import { S3Proxy, s3Error } from "../../support/backup/s3-proxy.js";
import { hasS3Server, type S3Server, startS3Server } from "../../support/backup/s3-server.js";
import { markedEncodings } from "../../support/files/text-encodings.js";
import { listenDuringTest } from "../../support/network/foreign-servers.js";
import { isNightly } from "../../support/settings.js";
import { concat, scratchDirectory, signal } from "./streams.js";

const keys = { AWS_ACCESS_KEY_ID: "role-id", AWS_SECRET_ACCESS_KEY: "hunter2-secret" };
const variant = { useFipsEndpoint: false, useDualstackEndpoint: false };
const bucket = { variant, url: "http://127.0.0.1/b", region: "eu-west-1", ca: undefined, endpoint: "", proxyEnv: {} };
const atAws = { ...bucket, url: "https://b.s3.eu-west-1.amazonaws.com" };
const arn = "arn:aws:iam::123456789012:role/backup";
const kinds = ["web", "container", "instance"] as const;

// AWS's providers read some variables from the process. Nothing listens on the default endpoints.
beforeEach(() => {
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined);
  stubEnv({ HOME: scratchDirectory(), AWS_ENDPOINT_URL: "http://127.0.0.1:1", AWS_EC2_METADATA_DISABLED: "true" });
});
afterEach(() => void vi.unstubAllEnvs());

function stubEnv(env: StoreOptions["env"]) {
  if ("AWS_EC2_METADATA_SERVICE_ENDPOINT" in env) vi.stubEnv("AWS_EC2_METADATA_DISABLED", undefined);
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
}

function findCredentials(options: StoreOptions, address: BucketAddress) {
  stubEnv(options.env);
  return findInProcess(options, address);
}

function fileWith(content: string | Buffer) {
  const path = join(scratchDirectory(), "token");
  writeFileSync(path, content);
  return path;
}

async function startRoles(issued = keys) {
  const service = await startCredentialService(issued);
  const file = fileWith(`${service.token}\n`);
  return {
    service,
    file,
    web: { AWS_ENDPOINT_URL_STS: service.url, AWS_WEB_IDENTITY_TOKEN_FILE: file, AWS_ROLE_ARN: arn },
    container: {
      AWS_CONTAINER_CREDENTIALS_FULL_URI: `${service.url}/agent`,
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: file,
    },
    instance: { AWS_EC2_METADATA_SERVICE_ENDPOINT: `${service.url}/` },
  };
}

async function setUp(kind: (typeof kinds)[number], options: Partial<StoreOptions> = {}) {
  const roles = await startRoles();
  const onStaleCredentials = vi.fn();
  const source = await findCredentials({ env: roles[kind], onStaleCredentials, ...options }, bucket);
  vi.useFakeTimers({ toFake: ["performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const session = async (isSuspect = false) => (await source.get(isSuspect, signal)).sessionToken;
  return { ...roles, source, session, warnings: onStaleCredentials.mock.calls };
}

const passMinutes = (minutes: number) => vi.advanceTimersByTime(minutes * 60_000);
const credentialsIn = async (env: StoreOptions["env"]) =>
  await (await findCredentials({ env }, bucket)).get(false, signal);
const stsError = (code: string, message: string) =>
  `<ErrorResponse><Error><Type>Sender</Type><Code>${code}</Code><Message>${message}</Message></Error></ErrorResponse>`;

describe("the settings of a role", () => {
  it.each(kinds)("apply the proxy only to STS: %s", async (kind) => {
    const proxy = await listenDuringTest(createServer((_, response) => response.writeHead(407).end()));
    const env = { ...(await startRoles())[kind], HTTP_PROXY: proxy };
    const source = await findCredentials({ env }, { ...bucket, proxyEnv: env });
    const outcome = await source.get(false, signal).then(({ accessKeyId }) => accessKeyId, String);
    expect(outcome).toContain(kind === "web" ? "HTTP 407" : "role-id");
  });

  it("rank keys, a web identity, the default profile, a container and an instance in this order", async () => {
    const named = (AWS_ACCESS_KEY_ID: string) => startRoles({ ...keys, AWS_ACCESS_KEY_ID });
    const HOME = scratchDirectory();
    mkdirSync(join(HOME, ".aws"));
    const writeProfile = (name: string) =>
      writeFileSync(join(HOME, ".aws/credentials"), `[${name}]\naws_access_key_id=file\naws_secret_access_key=s`);
    const env = { HOME };
    const idAfter = async (more: object) => (await credentialsIn(Object.assign(env, more))).accessKeyId;
    expect(await idAfter((await named("instance")).instance)).toBe("instance");
    writeProfile("other");
    expect(await idAfter((await named("container")).container)).toBe("container");
    await expect(credentialsIn({ ...env, AWS_PROFILE: "typo" })).rejects.toThrow('no profile "typo"');
    writeProfile("default");
    expect(await idAfter({})).toBe("file");
    expect(await idAfter((await named("web")).web)).toBe("web");
    expect(await idAfter({ ...keys, AWS_ACCESS_KEY_ID: "keys" })).toBe("keys");
  });

  it.each([
    [{}, {}, "sts.eu-west-1.amazonaws.com"],
    [{ AWS_REGION: "cn-north-1" }, {}, "sts.cn-north-1.amazonaws.com.cn"],
    [{ AWS_REGION: "us-east-2" }, { useFipsEndpoint: true }, "sts-fips.us-east-2.amazonaws.com"],
    [{}, { useDualstackEndpoint: true }, "sts.eu-west-1.api.aws"],
    [{ AWS_ENDPOINT_URL: "https://all.test" }, {}, "all.test"],
    [{ AWS_ENDPOINT_URL: "https://all.test", AWS_ENDPOINT_URL_STS: "https://sts.test/a" }, {}, "sts.test"],
  ])("%j and %j locate STS at %s", async (settings, kind, host) => {
    // The proxy refuses the tunnel, so the host is never contacted.
    const proxy = createServer().on("connect", (_, socket: Socket) => socket.end("HTTP/1.1 403 No\r\n\r\n"));
    const proxyEnv = { HTTPS_PROXY: await listenDuringTest(proxy) };
    const env = { AWS_WEB_IDENTITY_TOKEN_FILE: fileWith("t"), AWS_ROLE_ARN: arn, ...settings };
    const source = await findCredentials({ env }, { ...atAws, proxyEnv, variant: { ...variant, ...kind } });
    await expect(source.get(false, signal)).rejects.toThrow(`for a connection to ${host}:443`);
  });

  it.each([
    ["RELATIVE_URI", "/v2/credentials/id", "http://169.254.170.2/v2/credentials/id"],
    ["RELATIVE_URI", "//other.test/id", "http://169.254.170.2//other.test/id"],
    ["FULL_URI", "http://169.254.170.23/v1/credentials", undefined],
    ["FULL_URI", "http://[fd00:ec2::23]/v1/credentials", undefined],
    ["FULL_URI", "https://agent.test/get?role=a", undefined],
  ])("accept the %s %s", (name, value, url) => {
    expect(findAgentUrl({ [`AWS_CONTAINER_CREDENTIALS_${name}`]: value })).toBe(url ?? value);
  });

  it.each([
    ["web", { AWS_WEB_IDENTITY_TOKEN_FILE: "" }, "AWS_ROLE_ARN needs AWS_WEB_IDENTITY_TOKEN_FILE"],
    ["web", { AWS_ENDPOINT_URL_STS: "" }, "needs AWS_ENDPOINT_URL_STS"],
    ["web", { AWS_ENDPOINT_URL_STS: "https://sts.amazonaws.com", AWS_ROLE_ARN: "" }, "needs AWS_ROLE_ARN"],
    ["web", { AWS_WEB_IDENTITY_TOKEN_FILE: "hunter2" }, "AWS_WEB_IDENTITY_TOKEN_FILE: no such file"],
    ["web", { AWS_WEB_IDENTITY_TOKEN_FILE: "hunter2".repeat(100) }, "file name too long"],
    ["web", { AWS_WEB_IDENTITY_TOKEN_FILE: import.meta.dirname }, "not a regular file"],
    ["web", { AWS_WEB_IDENTITY_TOKEN_FILE: import.meta.filename }, "as one line"],
    ["container", { AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: "@other.test/" }, 'must start with "/"'],
    ["container", { AWS_CONTAINER_CREDENTIALS_FULL_URI: "http://127.0.0.1.test/" }, "a loopback address"],
    ["container", { AWS_CONTAINER_CREDENTIALS_FULL_URI: "http://a:hunter2@localhost/" }, "AUTHORIZATION_TOKEN"],
    ["container", { AWS_CONTAINER_AUTHORIZATION_TOKEN: "hunter2\nx" }, "contains a control"],
    ["instance", { AWS_EC2_METADATA_SERVICE_ENDPOINT: "localhost" }, "invalid AWS_EC2_METADATA_SERVICE_ENDPOINT"],
    ["container", { AWS_CONTAINER_CREDENTIALS_FULL_URI: "http://127.0.0.1x/" }, "a loopback address"],
    ["instance", { AWS_EC2_METADATA_SERVICE_ENDPOINT: "http://127.0.0.1:1/path" }, "use http://HOST"],
    ["instance", { AWS_EC2_METADATA_DISABLED: "True" }, "AWS_EC2_METADATA_DISABLED forbids"],
  ] as const)("are refused at startup: %s, case %#", async (kind, env, message) => {
    const finding = findCredentials({ env: { ...(await startRoles())[kind], ...env } }, bucket);
    await expect(finding).rejects.toThrow(message);
    await expect(finding).rejects.not.toThrow("hunter2");
  });

  it("are sent to STS and to a container's agent", async () => {
    const { service, web, container } = await startRoles();
    const AWS_WEB_IDENTITY_TOKEN_FILE = fileWith(Buffer.from(`\uFEFF${service.token}\r\n`, "utf16le"));
    await credentialsIn({ ...web, AWS_WEB_IDENTITY_TOKEN_FILE, AWS_ROLE_SESSION_NAME: "m1" });
    expect(service.requests).toEqual([
      {
        Action: "AssumeRoleWithWebIdentity",
        Version: "2011-06-15",
        RoleArn: arn,
        RoleSessionName: "m1",
        WebIdentityToken: service.token,
      },
    ]);
    const inline = { AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: "", AWS_CONTAINER_AUTHORIZATION_TOKEN: service.token };
    expect((await credentialsIn({ ...container, ...inline })).sessionToken).toBe("session-2");
  });
});

describe("the credentials of a role", () => {
  it.each(kinds)("are requested once for all callers, and renewed with the current token: %s", async (kind) => {
    const { service, file, session } = await setUp(kind);
    expect(service.requests).toEqual([]);
    expect(new Set(await Promise.all(Array.from({ length: 100 }, () => session())))).toEqual(new Set(["session-1"]));
    passMinutes(29);
    expect(await session()).toBe("session-1");
    service.token = "rotated";
    writeFileSync(file, "rotated");
    passMinutes(2);
    expect(await session()).toBe("session-1");
    await expect.poll(session).toBe("session-2");
    passMinutes(61);
    expect(await session()).toBe("session-3");
  });

  it("outlast an outage of the service until they expire, with one warning", async () => {
    const { service, session, warnings } = await setUp("web");
    await session();
    service.fault = (response) => response.writeHead(503).end();
    for (const minutes of [31, 0, 1, 0]) {
      passMinutes(minutes);
      expect(await session(true)).toBe("session-1");
    }
    expect(service.requests).toHaveLength(3);
    expect(warnings).toEqual([
      [
        expect.stringMatching(
          /^cannot get credentials for the web identity: .* HTTP 503; expiry of the previous ones: \d{4}-/,
        ),
      ],
    ]);
    passMinutes(30);
    await expect(session()).rejects.toMatchObject({ kind: "unavailable" });
    service.fault = undefined;
    expect(await session()).toBe("session-2");
    expect(warnings.slice(1)).toEqual([[undefined]]);
  });

  it("are renewed at most every 10 s while S3 rejects them", async () => {
    const { session } = await setUp("container");
    await session();
    expect([...(await Promise.all([session(true), session(true)])), await session(true)]).toEqual(
      Array(3).fill("session-2"),
    );
    passMinutes(0.2);
    expect(await session(true)).toBe("session-3");
  });

  it("stop a wait for one caller on an abort, and for all when the store is closed", async () => {
    const { service, source, session } = await setUp("container");
    const controller = new AbortController();
    service.fault = () => controller.abort(new Error("interrupted"));
    const [first, second] = [source.get(false, controller.signal), session()];
    await expect(first).rejects.toThrow("interrupted");
    source.close?.();
    await expect(second).rejects.toThrow("the store was closed");
  });

  it.each(kinds)("time out if the response never ends: %s", async (kind) => {
    const { service, session } = await setUp(kind, { stallMs: 200 });
    service.fault = (response) => {
      const timer = setInterval(() => response.write(" "), 10);
      onTestFinished(() => clearInterval(timer));
    };
    await expect(session()).rejects.toThrow("did not respond within 0.2 s");
  });

  it.each([
    [
      403,
      stsError("AccessDenied", "hunter2+identity&#27;hunter2%2Bidentity."),
      "refused",
      "403: AccessDenied: [redacted] [redacted]",
    ],
    [400, stsError("Throttling", "Rate exceeded"), "unavailable", "Throttling: Rate exceeded"],
    [400, stsError("IDPCommunicationError", "down"), "unavailable", "IDPCommunicationError"],
    [400, '{"code":"InvalidIdInRequest","message":"unknown"}', "refused", "InvalidIdInRequest: unknown"],
    [404, "no association\n", "refused", "404: no association"],
    [302, "", "refused", "HTTP 302"],
    [200, '{"Code":"AssumeRoleUnauthorizedAccess","Message":"no"}', "refused", "unexpected response"],
    [200, '{"AccessKeyId":"a","SecretAccessKey":"hunter2', "refused", "unexpected response"],
    [200, '{"AccessKeyId":"a","SecretAccessKey":"hunter2","Expiration":"soon"}', "refused", "unexpected response"],
    [
      200,
      '{"AccessKeyId":"a","SecretAccessKey":"s","Token":"hunter2\\n","Expiration":"2100"}',
      "refused",
      "unexpected",
    ],
    [200, "null", "refused", "unexpected response"],
    [500, "x".repeat(300_000), "refused", "unexpected response"],
  ])("report a failure with status %i without a secret, case %#", async (status, body, kind, message) => {
    for (const role of body.includes("%2B") ? (["web"] as const) : kinds) {
      const { service, session } = await setUp(role);
      const isLast = (path = "") => role !== "instance" || path.endsWith("backup-role");
      service.fault = (response, respond) =>
        isLast(response.req.url) ? response.writeHead(status).end(body) : respond();
      const error = await session().catch((reason: unknown) => reason);
      expect(error).toMatchObject(
        role === "instance" ? { code: "" } : { kind, message: expect.stringContaining(message) },
      );
      expect(inspect(error, { depth: null })).not.toContain("hunter2");
    }
  });

  it("may have an expiration with an offset", async () => {
    const { service, session } = await setUp("container");
    const issued = { AccessKeyId: "a", SecretAccessKey: "s", Token: "t", Expiration: "2200-01-01T00:00:00+00:00" };
    service.fault = (response) => response.end(JSON.stringify(issued));
    expect(await session()).toBe("t");
  });

  it("never come from version 1 of the metadata service", async () => {
    const { service, session } = await setUp("instance");
    service.fault = (response) => response.writeHead(403).end();
    await expect(session()).rejects.toThrow("no IMDSv2 token");
    expect(service.requests).toHaveLength(1);
  });

  it("report an instance without a role", async () => {
    const { service, session } = await setUp("instance");
    service.fault = (response, respond) => (response.req.method === "PUT" ? respond() : response.writeHead(404).end());
    await expect(session()).rejects.toThrow("no IAM role is attached to the instance");
  });
});

describe("a profile", () => {
  const base = "[profile base]\naws_access_key_id=base\naws_secret_access_key=hunter2";
  const sso =
    "sso_account_id=1\nsso_role_name=backup\nsso_session=s\n[sso-session s]\nsso_region=eu-west-1\nsso_start_url=https://sso.test";

  async function setUpProfile(settings: string) {
    const { service, file, ...roles } = await startRoles();
    const HOME = scratchDirectory();
    mkdirSync(join(HOME, ".aws/sso/cache"), { recursive: true });
    writeFileSync(join(HOME, ".aws/config"), `${base}\n[default]\n${settings.replace("TOKEN_FILE", file)}`);
    const logIn = (token: object) =>
      writeFileSync(
        join(HOME, `.aws/sso/cache/${createHash("sha1").update("s").digest("hex")}.json`),
        JSON.stringify(token),
      );
    logIn({ accessToken: service.token, expiresAt: "2200-01-01T00:00:00Z" });
    return { ...roles, service, logIn, env: { HOME, AWS_ENDPOINT_URL: service.url } };
  }

  it.each([
    [`role_arn=${arn}\nsource_profile=base`, 1],
    [`role_arn=${arn}\nweb_identity_token_file=TOKEN_FILE`, 1],
    [sso, 1],
    [`role_arn=${arn}\nsource_profile=login\n[profile login]\n${sso}`, 2],
  ])("gets credentials with %j, and does not query the metadata service", async (settings, requests) => {
    const { service, env } = await setUpProfile(settings);
    const metadata = await startRoles();
    const credentials = await credentialsIn({ ...env, ...metadata.instance, AWS_DEFAULTS_MODE: "auto" });
    expect(credentials.sessionToken).toBe(`session-${requests}`);
    expect([service.requests.length, metadata.service.requests.length]).toEqual([requests, 0]);
  });

  it("assumes its role in a pod that has a web identity, and is refused if it has another web identity", async () => {
    const pod = { AWS_ROLE_ARN: `${arn}-pod`, AWS_WEB_IDENTITY_TOKEN_FILE: fileWith("a.b.c") };
    const inPod = { ...pod, AWS_EC2_METADATA_DISABLED: "true" };
    const web = `role_arn=${arn}\nweb_identity_token_file=TOKEN_FILE`;
    const chained = await setUpProfile(`role_arn=${arn}\nsource_profile=pod\n[profile pod]\n${web}`);
    expect((await credentialsIn({ ...chained.env, ...inPod })).sessionToken).toBe("session-2");
    const env = { ...(await setUpProfile(web)).env, ...inPod };
    await expect(findCredentials({ env }, bucket)).rejects.toThrow("name different roles");
    await expect(findCredentials({ env: { ...env, AWS_PROFILE: "typo" } }, bucket)).rejects.toThrow("no profile");
    expect((await findCredentials({ env: { ...env, AWS_PROFILE: "base" } }, bucket)).name).toContain(
      "the web identity",
    );
  });

  it("assumes a role with the instance's role, only if the address is set", async () => {
    const { env, instance } = await setUpProfile(`role_arn=${arn}\ncredential_source=Ec2InstanceMetadata`);
    await expect(findCredentials({ env }, bucket)).rejects.toThrow("set AWS_EC2_METADATA_SERVICE_ENDPOINT");
    expect((await credentialsIn({ ...env, ...instance })).sessionToken).toBe("session-2");
  });

  it("reports an expired SSO token, and refreshes one that has a refresh token", async () => {
    const { env, logIn } = await setUpProfile(sso);
    const source = await findCredentials({ env }, bucket);
    const expired = { accessToken: "old", expiresAt: "2001-01-01T00:00:00Z" };
    logIn(expired);
    await expect(source.get(false, signal)).rejects.toThrow("aws sso login");
    logIn({ ...expired, clientId: "id", clientSecret: "secret", refreshToken: "refresh" });
    expect((await source.get(false, signal)).sessionToken).toBe("session-1");
  });

  it("runs a credential_process, and does not quote its output", async () => {
    const output = fileWith('{"Version":1,"AccessKeyId":"process","SecretAccessKey":"hunter2"}');
    expect((await credentialsIn((await setUpProfile(`credential_process=cat ${output}`)).env)).accessKeyId).toBe(
      "process",
    );
    const { env } = await setUpProfile(`credential_process=cat ${output} >&2 && false`);
    await expect(credentialsIn(env)).rejects.toThrow(/: its credential_process failed; run it to see why$/);
  });

  it("kills a credential_process that hangs, and runs it again", { timeout: 60_000 }, async () => {
    const output = fileWith('{"Version":1,"AccessKeyId":"process","SecretAccessKey":"hunter2"}');
    const { env } = await setUpProfile(`credential_process=mkdir ${output}.ran && exec sleep 600 || cat ${output}`);
    const source = await findCredentials({ env }, bucket);
    await expect(source.get(false, signal)).rejects.toThrow("cannot get credentials");
    expect(await vi.waitFor(() => source.get(false, signal), { timeout: 20_000 })).toMatchObject({
      accessKeyId: "process",
    });
  });

  it.each(markedEncodings)("is read from a file in %s", async (_, encode) => {
    const { env } = await setUpProfile(`role_arn=${arn}\nsource_profile=base`);
    const path = join(env.HOME, ".aws/config");
    writeFileSync(path, encode(readFileSync(path, "utf8").replaceAll("\n", "\r\n")));
    expect((await credentialsIn(env)).sessionToken).toBe("session-1");
  });

  it("does not assume a role at AWS if STS has another address", async () => {
    const { env } = await setUpProfile(`role_arn=${arn}\nsource_profile=base\nignore_configured_endpoint_urls=true`);
    await expect(findCredentials({ env }, bucket)).rejects.toThrow("would assume its role at AWS");
  });

  it("is skipped if it is the default one and has no credentials", async () => {
    const { env, container } = await setUpProfile("region=eu-west-1");
    expect((await credentialsIn({ ...env, ...container })).accessKeyId).toBe("role-id");
  });

  it.each([
    [`role_arn=${arn}\naws_access_key_id=a\naws_secret_access_key=b`, "but no source_profile"],
    [`role_arn=${arn}\nsource_profile=base\nmfa_serial=1`, "needs MFA"],
    [`role_arn=${arn}\nsource_profile=typo`, 'the source_profile "typo" does not exist'],
    ["aws_session_token: hunter2==", /config: line 5 must have the form "\[name\]" or "key = value"$/],
    ["[ other ]", "line 5 must have the form"],
    [`role_arn=${arn}\nweb_identity_token_file=TOKEN_FILE`, "needs AWS_ENDPOINT_URL_STS"],
  ])("is refused at startup with %j", async (settings, message) => {
    const { HOME } = (await setUpProfile(settings)).env;
    await expect(findCredentials({ env: { HOME } }, bucket)).rejects.toThrow(message);
  });
});

describe.runIf(hasS3Server())("an S3 store with a role", () => {
  let server: S3Server;
  beforeAll(async () => {
    server = await startS3Server();
  });
  afterAll(() => server.stop());

  it("reports a failed renewal as the cause of an expired token, and names the role for a denied request", async () => {
    const { service, container } = await startRoles(server.env);
    const proxy = await S3Proxy.start(server);
    onTestFinished(() => proxy.stop());
    const store = await openStore(`${server.url("a")}?endpoint=${proxy.env.AWS_ENDPOINT_URL_S3}`, { env: container });
    onTestFinished(() => store.close());
    await store.folders("", signal);
    service.token = "another";
    proxy.inject(s3Error(400, "ExpiredToken"));
    await expect(store.folders("", signal)).rejects.toThrow(/cannot get credentials .* HTTP 401/);
    proxy.inject(s3Error(403, "AccessDenied"));
    await expect(store.folders("", signal)).rejects.toThrow(
      /AccessDenied.*check the credentials of the container's role/,
    );
  });

  it.each(kinds)("retries the credential service, and replaces revoked credentials: %s", async (kind) => {
    const { service, ...roles } = await startRoles(server.env);
    const proxy = await S3Proxy.start(server);
    onTestFinished(() => proxy.stop());
    stubEnv(roles[kind]);
    service.fault = (response, respond) => (service.requests.length === 1 ? response.destroy() : respond());
    const store = await openStore(`${server.url(kind)}?endpoint=${proxy.env.AWS_ENDPOINT_URL_S3}`, {
      env: roles[kind],
    });
    onTestFinished(() => store.close());
    proxy.inject(s3Error(400, "ExpiredToken"));
    await store.put("a", Buffer.from("value"), signal);
    expect(String(await concat(store.get("a", signal)))).toBe("value");
    expect(proxy.requests.map(({ headers }) => headers["x-amz-security-token"])).toEqual([
      "session-1",
      "session-2",
      "session-2",
    ]);
  });
});

describe.runIf(isNightly && hasS3Server("minio"))("MinIO's STS", () => {
  it("grants the policy that a web identity names, and refuses an expired token", async () => {
    const { publicKey, privateKey } = await generateKeyPair("RS256");
    const header = { alg: "RS256", kid: "1" };
    const jwk = { ...(await exportJWK(publicKey)), ...header };
    // One document serves as both the provider's configuration and its key set.
    const provider = createServer(({ headers }, response) =>
      response.end(JSON.stringify({ jwks_uri: `http://${headers.host}`, keys: [jwk] })),
    );
    const minio = await startS3Server("minio", {
      MINIO_IDENTITY_OPENID_CONFIG_URL: `http://${await listenDuringTest(provider)}`,
      MINIO_IDENTITY_OPENID_CLIENT_ID: "litecd",
    });
    onTestFinished(() => minio.stop());
    const put = async (policy: string, expiration: string) => {
      const claims = new SignJWT({ policy, aud: "litecd", sub: policy }).setExpirationTime(expiration);
      const token = await claims.setProtectedHeader(header).sign(privateKey);
      const env = { AWS_ENDPOINT_URL: minio.endpoint, AWS_WEB_IDENTITY_TOKEN_FILE: fileWith(token) };
      const store = await openStore(minio.url("web"), { env });
      await store.put("a", Buffer.from(policy), signal).finally(() => store.close());
    };
    await put("readwrite", "1h");
    await expect(put("readonly", "1h")).rejects.toThrow("AccessDenied");
    await expect(put("readwrite", "-1h")).rejects.toThrow(/cannot get credentials for the web identity: .*expired/);
    expect(await (await minio.request("GET", "/web/a")).text()).toBe("readwrite");
  });
});
