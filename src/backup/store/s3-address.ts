/** Works out a bucket's address, region and trusted CAs from the URL's options, the `AWS_*` variables and the profile, in that order. */
import { readFile } from "node:fs/promises";
import { isIP } from "node:net";
import { systemErrorMessage } from "../../base/go/system-errors.js";
import { decodePem } from "../../base/text/text-encoding.js";
import { type Profile, readOptionalProfile, readProfile } from "./credentials/profile.js";
import type { StoreOptions } from "./types.js";
import { assertRegion, parseEndpoint, type S3Location } from "./url.js";
import { firstVariable } from "./variables.js";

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
  /** The kind of endpoint at AWS, which also applies to STS and SSO. */
  readonly variant: { readonly useFipsEndpoint: boolean; readonly useDualstackEndpoint: boolean };
}

export async function findBucketAddress(location: S3Location, env: StoreOptions["env"]): Promise<BucketAddress> {
  const first = (fromUrl: string | undefined, ...names: readonly string[]): Setting | undefined =>
    fromUrl === undefined ? firstVariable(env, ...names) : [fromUrl, "backup URL"];
  const given = first(location.endpoint, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL");
  // A profile that is overlooked may have named another server than Amazon's.
  const profile = await (given === undefined ? readOptionalProfile(env) : readProfile(env, false));
  const [region, regionSource] = first(location.region, "AWS_REGION", "AWS_DEFAULT_REGION") ??
    inProfile(profile, "region") ?? ["us-east-1", ""];
  assertRegion(region, regionSource);
  const custom = given ?? profileEndpoint(profile, env);
  const isOn = (setting: string): boolean => {
    const [value, source] = firstVariable(env, `AWS_${setting.toUpperCase()}`) ??
      inProfile(profile, setting) ?? ["false", ""];
    if (/^false$/i.test(value)) return false;
    if (!/^true$/i.test(value)) throw new Error(`invalid ${source}: use true or false`);
    if (custom === undefined) return true;
    throw new Error(`${source} cannot apply to the endpoint in ${custom[1]}: set AWS_${setting.toUpperCase()}=false`);
  };
  const variant = { useFipsEndpoint: isOn("use_fips_endpoint"), useDualstackEndpoint: isOn("use_dualstack_endpoint") };
  const service = `s3${variant.useFipsEndpoint ? "-fips" : ""}${variant.useDualstackEndpoint ? ".dualstack" : ""}`;
  const atAws = `https://${service}.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`;
  if (variant.useFipsEndpoint && region.startsWith("cn-")) throw new Error(`region ${region} has no FIPS endpoint`);
  const endpoint = parseEndpoint(...(custom ?? [atAws, regionSource]));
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
    variant,
    proxyEnv: location.usesProxy ? env : {},
    ca: await readCaBundle(firstVariable(env, "AWS_CA_BUNDLE") ?? inProfile(profile, "ca_bundle")),
  };
}

/** A value, and its source for messages. */
type Setting = readonly [value: string, source: string];

function inProfile({ init, chain: [settings] }: Profile, name: string): Setting | undefined {
  const value = settings?.[`s3.${name}`] ?? settings?.[name];
  return value ? [value, `${name} of profile "${init.profile}"`] : undefined;
}

function profileEndpoint(profile: Profile, env: StoreOptions["env"]): Setting | undefined {
  const ignore = "ignore_configured_endpoint_urls";
  const [ignores] = firstVariable(env, `AWS_${ignore.toUpperCase()}`) ?? inProfile(profile, ignore) ?? [];
  if (ignores?.toLowerCase() === "true") return undefined;
  const section = inProfile(profile, "services");
  if (section !== undefined && profile.services === undefined)
    throw new Error(`invalid ${section[1]}: the AWS config file has no [services ${section[0]}]`);
  const url = profile.services?.["s3.endpoint_url"];
  return url ? [url, `endpoint_url of [services ${section?.[0]}]`] : inProfile(profile, "endpoint_url");
}

async function readCaBundle(setting: Setting | undefined): Promise<string | undefined> {
  if (setting === undefined) return undefined;
  const [path, source] = setting;
  const bytes = await readFile(path).catch((error: unknown) => {
    throw new Error(`cannot read ${source} ${path}: ${systemErrorMessage(error)}`);
  });
  const text = decodePem(bytes);
  if (!text.includes("-----BEGIN CERTIFICATE-----")) {
    throw new Error(`invalid ${source} ${path}: it contains no PEM certificate`);
  }
  return text;
}
