/**
 * The three ways in which a process gets the credentials of an IAM role. Each `find` function returns undefined if its variables are not
 * set, and throws if they are invalid. @aws-sdk/credential-provider-node does the same, but installs 23 packages with 7.6 MB.
 */
import { isIPv4 } from "node:net";
import { errorCode } from "../../../base/error-values.js";
import { findProxy } from "../http-proxy.js";
import { AttemptError } from "../retry.js";
import { awsEndpoint, type BucketAddress } from "../s3-address.js";
import type { StoreOptions } from "../types.js";
import { assertRegion, parseEndpoint } from "../url.js";
import { firstVariable, readVariable } from "../variables.js";
import { isHeaderValue, noCredentials } from "./keys.js";
import type { ServiceClient, TemporaryCredentials } from "./service-client.js";
import { openTokenFile } from "./token-file.js";

export interface Role {
  /** Completes "the credentials of ...". */
  readonly name: string;
  /** The address of the service that issues the credentials. */
  readonly url: URL;
  fetch(client: ServiceClient, signal: AbortSignal): Promise<TemporaryCredentials>;
}

type Variables = StoreOptions["env"];

/** STS exchanges an OpenID Connect token, such as that of a Kubernetes service account, for credentials. */
export async function findWebIdentity(env: Variables, bucket: BucketAddress): Promise<Role | undefined> {
  const file = firstVariable(env, "AWS_WEB_IDENTITY_TOKEN_FILE");
  const arn = readVariable(env, "AWS_ROLE_ARN");
  if (file === undefined && arn === undefined) return undefined;
  if (file === undefined) throw noCredentials("AWS_ROLE_ARN needs AWS_WEB_IDENTITY_TOKEN_FILE");
  const url = findStsUrl(env, bucket);
  // MinIO can take the policy from the token instead.
  if (arn === undefined && isAtAws(url)) throw noCredentials("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN");
  const proxy = findProxy(url, bucket.proxyEnv);
  const readToken = await openTokenFile(...file);
  const parameters = {
    Action: "AssumeRoleWithWebIdentity",
    Version: "2011-06-15",
    RoleSessionName: readVariable(env, "AWS_ROLE_SESSION_NAME") ?? "litecd",
    ...(arn === undefined ? {} : { RoleArn: arn }),
  };
  return {
    name: "the web identity",
    url,
    async fetch(client, signal) {
      const token = await readToken(signal);
      const body = new URLSearchParams({ ...parameters, WebIdentityToken: token }).toString();
      const headers = { "content-type": "application/x-www-form-urlencoded" };
      return await client.credentials({ method: "POST", url, headers, body, token, proxy });
    },
  };
}

function findStsUrl(env: Variables, bucket: BucketAddress): URL {
  const custom = firstVariable(env, "AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL");
  if (custom !== undefined) return parseEndpoint(...custom);
  // A token for another provider must not be sent to AWS.
  if (!isAtAws(new URL(bucket.url)))
    throw noCredentials("a web identity needs AWS_ENDPOINT_URL_STS, because the S3 endpoint is not at AWS");
  // A private network may reach only the STS of its own region, wherever the bucket is.
  const [region, source] = firstVariable(env, "AWS_REGION", "AWS_DEFAULT_REGION") ?? [bucket.region, ""];
  assertRegion(region, source);
  return new URL(awsEndpoint("sts", region));
}

function isAtAws({ hostname }: URL): boolean {
  return /\.amazonaws\.com(\.cn)?$/.test(hostname);
}

/** The agent of ECS or of EKS Pod Identity serves the credentials. */
export async function findContainerRole(env: Variables): Promise<Role | undefined> {
  const url = findAgentUrl(env);
  if (url === undefined) return undefined;
  const file = firstVariable(env, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
  const readToken = file && (await openTokenFile(...file));
  const given = readVariable(env, "AWS_CONTAINER_AUTHORIZATION_TOKEN");
  if (given !== undefined && !isHeaderValue(given))
    throw new Error("invalid AWS_CONTAINER_AUTHORIZATION_TOKEN: it contains a control or non-ASCII character");
  return {
    name: "the container's role",
    url,
    async fetch(client, signal) {
      const token = (await readToken?.(signal)) ?? given;
      const headers = token === undefined ? {} : { authorization: token };
      return await client.credentials({ method: "GET", url, headers, token });
    },
  };
}

const ecsAgent = "169.254.170.2";
const localAgents: readonly string[] = [ecsAgent, "169.254.170.23", "[fd00:ec2::23]", "localhost", "[::1]"];

function findAgentUrl(env: Variables): URL | undefined {
  const path = readVariable(env, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
  if (path !== undefined) {
    if (!path.startsWith("/"))
      throw new Error('invalid AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: it must start with "/"');
    return new URL(`http://${ecsAgent}${path}`);
  }
  const variable = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
  const text = readVariable(env, variable);
  if (text === undefined) return undefined;
  if (/^[^?]*@/.test(text))
    throw new Error(
      `invalid ${variable}: it must not contain credentials; set AWS_CONTAINER_AUTHORIZATION_TOKEN instead`,
    );
  const { protocol, hostname } = parseEndpoint(text.replace(/\?.*/, ""), variable);
  const isLocal = localAgents.includes(hostname) || (isIPv4(hostname) && hostname.startsWith("127."));
  if (protocol === "http:" && !isLocal)
    throw new Error(`invalid ${variable}: use https://, a loopback address, or the address of the ECS or EKS agent`);
  return new URL(text);
}

/**
 * Version 2 of EC2's instance metadata service. Unlike in the AWS CLI, its address has no default. A member elsewhere whose keys were
 * forgotten would otherwise start, and run without a backup.
 */
export function findInstanceRole(env: Variables): Role | undefined {
  const endpoint = firstVariable(env, "AWS_EC2_METADATA_SERVICE_ENDPOINT");
  if (endpoint === undefined) return undefined;
  if (readVariable(env, "AWS_EC2_METADATA_DISABLED")?.toLowerCase() === "true")
    throw noCredentials("AWS_EC2_METADATA_DISABLED forbids the use of AWS_EC2_METADATA_SERVICE_ENDPOINT");
  const url = parseEndpoint(...endpoint);
  const at = (path: string): URL => new URL(`${url.href.replace(/\/+$/, "")}/latest/${path}`);
  const roles = "meta-data/iam/security-credentials/";
  return {
    name: "the instance's role",
    url,
    async fetch(client) {
      const ttl = { "x-aws-ec2-metadata-token-ttl-seconds": "60" };
      const token = await client.word({ method: "PUT", url: at("api/token"), headers: ttl });
      const request = { method: "GET", headers: { "x-aws-ec2-metadata-token": token }, token } as const;
      const role = await client.word({ ...request, url: at(roles) }).catch((error: unknown) => {
        throw errorCode(error) === "404"
          ? new AttemptError("refused", "no IAM role is attached to the instance")
          : error;
      });
      return await client.credentials({ ...request, url: at(roles + role) });
    },
  };
}
