/** Works out a bucket's address, region and trusted CAs from the URL's options and the `AWS_*` variables. The URL takes precedence. */
import { readFile } from "node:fs/promises";
import { isIP } from "node:net";
import { systemErrorMessage } from "../../base/go/system-errors.js";
import { decodePem } from "../../base/text/text-encoding.js";
import type { StoreOptions } from "./types.js";
import { assertRegion, parseEndpoint, type S3Location } from "./url.js";
import { firstVariable, readVariable } from "./variables.js";

export interface BucketAddress {
  /** The bucket's HTTP URL, without a trailing slash. */
  readonly url: string;
  /** The server's URL, which is the same for both styles of addressing. */
  readonly endpoint: string;
  readonly region: string;
  /** PEM certificates that replace the default CAs. */
  readonly ca: string | undefined;
  /** The source of the proxy variables. Empty unless the URL enables them. */
  readonly proxyEnv: StoreOptions["env"];
}

export async function findBucketAddress(location: S3Location, env: StoreOptions["env"]): Promise<BucketAddress> {
  const first = (fromUrl: string | undefined, ...names: readonly string[]): readonly [string, string] | undefined =>
    fromUrl === undefined ? firstVariable(env, ...names) : [fromUrl, "backup URL"];
  const [region, regionSource] = first(location.region, "AWS_REGION", "AWS_DEFAULT_REGION") ?? ["us-east-1", ""];
  assertRegion(region, regionSource);
  const custom = first(location.endpoint, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL");
  const endpoint = parseEndpoint(...(custom ?? [awsEndpoint("s3", region), regionSource]));
  // A wildcard certificate does not cover a bucket name with dots.
  const isPathStyle = location.isPathStyle ?? (custom !== undefined || !/^[a-z\d-]+$/.test(location.bucket));
  if (!isPathStyle && isIP(endpoint.hostname.replace(/^\[|\]$/g, "")) !== 0) {
    throw new Error("invalid backup URL: path-style=false needs an endpoint with a host name, not an IP address");
  }
  const path = endpoint.pathname.replace(/\/+$/, "");
  const url = isPathStyle
    ? `${endpoint.origin}${path}/${location.bucket}`
    : `${endpoint.protocol}//${location.bucket}.${endpoint.host}${path}`;
  return {
    url,
    endpoint: endpoint.origin + path,
    region,
    proxyEnv: location.usesProxy ? env : {},
    ca: await readCaBundle(readVariable(env, "AWS_CA_BUNDLE")),
  };
}

export function awsEndpoint(service: "s3" | "sts", region: string): string {
  return `https://${service}.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`;
}

async function readCaBundle(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined;
  const bytes = await readFile(path).catch((error: unknown) => {
    throw new Error(`cannot read AWS_CA_BUNDLE ${path}: ${systemErrorMessage(error)}`);
  });
  const text = decodePem(bytes);
  if (!text.includes("-----BEGIN CERTIFICATE-----")) {
    throw new Error(`invalid AWS_CA_BUNDLE ${path}: it contains no PEM certificate`);
  }
  return text;
}
