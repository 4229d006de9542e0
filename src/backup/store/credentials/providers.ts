/** Chooses one of AWS's credential providers, in the same order as the AWS CLI, and refuses unsafe or incomplete settings at startup. */
import { type ExecOptions, exec } from "node:child_process";
import { readFile, stat } from "node:fs/promises";
import { isIPv4 } from "node:net";
import { state as nodeSupport } from "@aws-sdk/core/client";
import { fromHttp } from "@aws-sdk/credential-provider-http";
import { type FromIniInit, fromIni } from "@aws-sdk/credential-provider-ini";
import { fromWebToken } from "@aws-sdk/credential-provider-web-identity";
import { externalDataInterceptor } from "@smithy/core/config";
import { fromInstanceMetadataSource } from "@smithy/credential-provider-imds";
import { NodeHttpHandler } from "@smithy/node-http-handler";
import { decodeText } from "../../../base/text/text-encoding.js";
import { DiskGate } from "../disk-gate.js";
import { AttemptError } from "../retry.js";
import type { BucketAddress } from "../s3-address.js";
import { assertRegion, parseEndpoint } from "../url.js";
import { firstVariable, readVariable } from "../variables.js";
import { type Profile, readOptionalProfile, readProfile, type Settings } from "./profile.js";
import { type Credentials, checkKeys, defaultTimeoutMs, isHeaderValue, type Provider } from "./renewal.js";
import { guarded, type Handler } from "./transport.js";

// The build bundles the locked versions, so the warning that later ones need a newer Node does not concern users.
nodeSupport.warningEmitted = true;
// A `credential_process` that hangs would block every later renewal.
externalDataInterceptor.interceptToken(
  "exec",
  (command: string, options: ExecOptions, done: (...result: unknown[]) => void) =>
    exec(command, { ...options, timeout: defaultTimeoutMs, killSignal: "SIGKILL" }, (error, stdout) =>
      done(error, { stdout }),
    ),
);

/** The store retries by itself. The defaults mode `auto` would query the metadata address. */
const client = { maxAttempts: 1, defaultsMode: "standard" } as const;
const metadata = { maxRetries: 0, timeout: 5000, ec2MetadataV1Disabled: true } as const;
const noCredentials = (reason: string): Error => new Error(`no S3 credentials: ${reason}`);
const onEc2 = "set AWS_EC2_METADATA_SERVICE_ENDPOINT=http://169.254.169.254";

export async function findProvider(env: Settings, bucket: BucketAddress): Promise<Provider> {
  const provider =
    (await findWebIdentity(env, bucket)) ?? (await findProfile(env, bucket)) ?? (await findAgent(env, bucket));
  if (provider !== undefined) return provider;
  if (hasMetadataAddress()) return guarded("the instance's role", bucket, () => fromInstanceMetadataSource(metadata)());
  const advice =
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, select a profile with AWS_PROFILE, or use an IAM role";
  throw noCredentials(`${advice}; for that of an EC2 instance, ${onEc2}`);
}

/** A private network may reach only the STS of its own region, wherever the bucket is. */
function stsRegion(env: Settings, bucket: BucketAddress): string {
  const [region, source] = firstVariable(env, "AWS_REGION", "AWS_DEFAULT_REGION") ?? [bucket.region, ""];
  assertRegion(region, source);
  return region;
}

const isAtAws = (url: string): boolean => /\.amazonaws\.com(\.cn)?$/.test(new URL(url).hostname);

/** Returns the custom address of STS, if any. A token for another provider must not be sent to AWS. */
function findSts(env: Settings, bucket: BucketAddress): string | undefined {
  const custom = firstVariable(env, "AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL");
  if (custom === undefined && !isAtAws(bucket.url))
    throw noCredentials("a role needs AWS_ENDPOINT_URL_STS, because the S3 endpoint is not at AWS");
  return custom && parseEndpoint(...custom).href;
}

function stsConfig(
  env: Settings,
  bucket: BucketAddress,
): (handler: Handler) => NonNullable<FromIniInit["clientConfig"]> {
  const [endpoint, region] = [findSts(env, bucket), stsRegion(env, bucket)];
  const address =
    endpoint === undefined ? bucket.variant : { endpoint, useFipsEndpoint: false, useDualstackEndpoint: false };
  if (endpoint !== undefined && Object.values(bucket.variant).includes(true))
    throw noCredentials("the FIPS and dual-stack settings cannot apply to AWS_ENDPOINT_URL_STS; unset one of them");
  return (requestHandler) => ({ ...client, ...address, region, requestHandler, ignoreConfiguredEndpointUrls: true });
}

async function findWebIdentity(env: Settings, bucket: BucketAddress): Promise<Provider | undefined> {
  const [file, arn] = [firstVariable(env, "AWS_WEB_IDENTITY_TOKEN_FILE"), readVariable(env, "AWS_ROLE_ARN")];
  if (file === undefined && arn === undefined) return undefined;
  // In an EKS pod, these variables are always set. A profile that assumes a role comes first.
  const { init, chain } = await readOptionalProfile(env);
  const { role_arn: profileArn, web_identity_token_file: profileFile } = chain[0] ?? {};
  if (profileArn !== undefined && profileFile === undefined) return undefined;
  // The AWS CLI would ignore this profile's role without a word.
  if (profileArn !== undefined && profileArn !== arn)
    throw noCredentials(
      `profile "${init.profile}" and AWS_ROLE_ARN name different roles for a web identity; ` +
        "set AWS_ROLE_ARN to the one that you want",
    );
  if (file === undefined) throw noCredentials("AWS_ROLE_ARN needs AWS_WEB_IDENTITY_TOKEN_FILE");
  // MinIO can take the policy from the token instead.
  if (arn === undefined && isAtAws(findSts(env, bucket) ?? bucket.url))
    throw noCredentials("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN");
  const [config, readToken] = [stsConfig(env, bucket), await openTokenFile(...file)];
  const role = { roleArn: arn as string, roleSessionName: readVariable(env, "AWS_ROLE_SESSION_NAME") ?? "litecd" };
  return guarded("the web identity", bucket, async (handler, signal) =>
    fromWebToken({ ...role, webIdentityToken: await readToken(signal), clientConfig: config(handler) })(),
  );
}

/** Returns undefined if no variable selects a profile, and the default one has only other settings, such as a region. */
async function findProfile(env: Settings, bucket: BucketAddress): Promise<Provider | undefined> {
  const selected = await readProfile(env);
  const { init, chain } = selected;
  const name = `profile "${init.profile}"`;
  const has = (pattern: RegExp): boolean => Object.keys(chain[0] ?? {}).some((key) => pattern.test(key));
  if (has(/^role_arn$/) || (has(/^(credential_|sso_|login_session)/) && !has(/^aws_access_key_id$/))) {
    checkRole(env, bucket, selected);
    return guarded(name, bucket, async (requestHandler) => {
      const profile = checkRole(env, bucket, await readProfile(env));
      return await fromIni({
        ...profile.init,
        ...metadata,
        clientConfig: { ...client, ...bucket.variant, requestHandler },
        parentClientConfig: { region: stsRegion(env, bucket) },
        // By default, `clientConfig` does not reach a profile's web identity.
        roleAssumerWithWebIdentity: ({ RoleArn: roleArn, RoleSessionName: roleSessionName, WebIdentityToken: token }) =>
          fromWebToken({
            roleArn,
            roleSessionName,
            webIdentityToken: token.trim(),
            clientConfig: stsConfig(env, bucket)(requestHandler),
          })(),
      })();
    });
  }
  if (!has(/^aws_/i) && firstVariable(env, "AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE") === undefined)
    return undefined;
  const keysOf = ({ chain: [settings] }: Profile): Credentials => {
    if (settings === undefined) throw noCredentials(`there is no ${name} in the AWS credentials or config file`);
    return checkKeys((key) => [settings[key.toLowerCase()] ?? settings[key], `${key.toLowerCase()} of ${name}`]);
  };
  const fetch: Provider["fetch"] = async () => ({
    credentials: keysOf(await readProfile(env)),
    lifetimeMs: Number.POSITIVE_INFINITY,
  });
  return { name, keys: keysOf(selected), fetch };
}

function checkRole(env: Settings, bucket: BucketAddress, profile: Profile): Profile {
  const refuse = (reason: string): Error => noCredentials(`profile "${profile.init.profile}" ${reason}`);
  const ignoresEndpoints =
    readVariable(env, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS") ?? profile.chain[0]?.["ignore_configured_endpoint_urls"];
  for (const {
    role_arn,
    source_profile,
    credential_source: source,
    web_identity_token_file,
    mfa_serial,
  } of profile.chain) {
    if (mfa_serial !== undefined)
      throw refuse('needs MFA; run: eval "$(aws configure export-credentials --format env)"');
    // AWS's provider would use the profile's own keys, which belong to another identity than the role's.
    if (role_arn !== undefined && (source_profile ?? source ?? web_identity_token_file) === undefined)
      throw refuse("has a role_arn, but no source_profile, credential_source or web_identity_token_file");
    if (source === "Ec2InstanceMetadata" && !hasMetadataAddress()) throw refuse(`uses the instance's role: ${onEc2}`);
    if (source === "EcsContainer") findAgentUrl(env);
    if (role_arn !== undefined) stsConfig(env, bucket);
    if (role_arn !== undefined && ignoresEndpoints?.toLowerCase() === "true" && findSts(env, bucket) !== undefined)
      throw refuse("would assume its role at AWS despite the STS address: unset AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
  }
  return profile;
}

/** The agent of ECS or of EKS Pod Identity serves the credentials, and identifies the caller by its address, so no proxy applies. */
async function findAgent(env: Settings, bucket: BucketAddress): Promise<Provider | undefined> {
  const url = findAgentUrl(env);
  if (url === undefined) return undefined;
  const file = firstVariable(env, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
  const [readToken, given] = [
    file && (await openTokenFile(...file)),
    readVariable(env, "AWS_CONTAINER_AUTHORIZATION_TOKEN"),
  ];
  if (given !== undefined && !isHeaderValue(given))
    throw new Error("invalid AWS_CONTAINER_AUTHORIZATION_TOKEN: it contains a control or non-ASCII character");
  return guarded("the container's role", { ...bucket, proxyEnv: {} }, async (handler, signal) => {
    const awsContainerAuthorizationToken = (await readToken?.(signal)) ?? given ?? "";
    const unused = { awsContainerCredentialsRelativeUri: "", awsContainerAuthorizationTokenFile: "", maxRetries: 0 };
    // `fromHttp` has no option for its handler, which it creates synchronously. The class is private to our bundle.
    const original = Object.getOwnPropertyDescriptors(NodeHttpHandler).create;
    using _ = { [Symbol.dispose]: () => void Object.defineProperty(NodeHttpHandler, "create", original) };
    Object.assign(NodeHttpHandler, { create: () => handler });
    return fromHttp({ ...unused, awsContainerCredentialsFullUri: url, awsContainerAuthorizationToken })();
  });
}

const localAgents: readonly string[] = ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]", "localhost", "[::1]"];

/** AWS's own check takes a host name such as 127.0.0.1x for a loopback address. */
export function findAgentUrl(env: Settings): string | undefined {
  const [path, variable] = [
    readVariable(env, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
  ];
  if (path?.startsWith("/")) return `http://169.254.170.2${path}`;
  if (path !== undefined) throw new Error('invalid AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: it must start with "/"');
  const text = readVariable(env, variable);
  if (text === undefined) return undefined;
  if (/^[^?]*@/.test(text))
    throw new Error(`invalid ${variable}: put credentials in AWS_CONTAINER_AUTHORIZATION_TOKEN`);
  const { protocol, hostname } = parseEndpoint(text.replace(/\?.*/, ""), variable);
  if (protocol === "https:" || localAgents.includes(hostname) || (isIPv4(hostname) && hostname.startsWith("127.")))
    return text;
  throw new Error(`invalid ${variable}: use https://, a loopback address, or the address of the ECS or EKS agent`);
}

/**
 * Unlike in the AWS CLI, the address has no default. A member elsewhere whose keys were forgotten would otherwise start, and run without a
 * backup. AWS's provider takes the address only from `process.env`, and would drop a path.
 */
function hasMetadataAddress(): boolean {
  const endpoint = firstVariable(process.env, "AWS_EC2_METADATA_SERVICE_ENDPOINT");
  if (endpoint === undefined) return false;
  if (readVariable(process.env, "AWS_EC2_METADATA_DISABLED")?.toLowerCase() === "true")
    throw noCredentials("AWS_EC2_METADATA_DISABLED forbids the use of AWS_EC2_METADATA_SERVICE_ENDPOINT");
  if (/^http:\/\/[^/]+\/*$/.test(parseEndpoint(...endpoint).href)) return true;
  throw new Error(`invalid ${endpoint[1]}: use http://HOST[:PORT]`);
}

/**
 * Checks the file, and returns a function that reads it again, because Kubernetes replaces a token before it expires. AWS's provider would
 * block the event loop. Errors name the variable and not the path, in case the variable holds the token itself.
 */
async function openTokenFile(path: string, variable: string): Promise<(signal: AbortSignal) => Promise<string>> {
  const gate = new DiskGate(5000);
  const readToken = async (): Promise<string> => {
    const file = await stat(path);
    if (!file.isFile()) throw new AttemptError("refused", "it is not a regular file");
    const token = file.size > 64 * 1024 ? "" : decodeText(await readFile(path)).trim();
    if (isHeaderValue(token)) return token;
    throw new AttemptError("refused", "it must contain a token, as one line of ASCII text");
  };
  const read = (signal: AbortSignal): Promise<string> =>
    gate.run(signal, readToken).catch((error: unknown) => {
      throw error instanceof AttemptError
        ? new AttemptError(error.kind, `cannot read the file in ${variable}: ${error.message}`)
        : error;
    });
  await read(new AbortController().signal);
  return read;
}
