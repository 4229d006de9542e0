/** Chooses the source of S3 credentials. AWS's providers are loaded only if there are no keys in the variables. */
import type { BucketAddress } from "../s3-address.js";
import type { StoreOptions } from "../types.js";
import { firstVariable, readVariable } from "../variables.js";
import { type CredentialSource, checkKeys, RenewedCredentials } from "./renewal.js";

/** Does no network I/O, so that an outage cannot keep a member from starting. Rejects for missing or invalid settings. */
export async function findCredentials(options: StoreOptions, bucket: BucketAddress): Promise<CredentialSource> {
  const { env } = options;
  if (firstVariable(env, "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY") === undefined)
    return new RenewedCredentials(await (await import("./providers.js")).findProvider(env, bucket), options);
  const credentials = checkKeys((name) => [readVariable(env, name), name]);
  return { name: "the keys in the AWS_* variables", get: () => Promise.resolve(credentials) };
}
