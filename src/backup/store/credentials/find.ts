/** Chooses the source of S3 credentials, in the same order as the AWS CLI. */
import type { BucketAddress } from "../s3-address.js";
import type { StoreOptions } from "../types.js";
import { firstVariable, readVariable } from "../variables.js";
import { type CredentialSource, collectKeys, noCredentials } from "./keys.js";
import { RoleCredentials } from "./renewal.js";
import { findContainerRole, findInstanceRole, findWebIdentity } from "./roles.js";
import { findSharedFile } from "./shared-file.js";

/** Does no network I/O, so that an outage cannot keep a member from starting. Rejects for missing or invalid settings. */
export async function findCredentials(options: StoreOptions, bucket: BucketAddress): Promise<CredentialSource> {
  const { env } = options;
  if (firstVariable(env, "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY") !== undefined) {
    const credentials = collectKeys(
      (name) => readVariable(env, name),
      (name) => name,
    );
    return { name: "the keys in the AWS_* variables", get: () => Promise.resolve(credentials) };
  }
  const webIdentity = await findWebIdentity(env, bucket);
  if (webIdentity !== undefined) return new RoleCredentials(webIdentity, bucket.ca, options);
  const file = await findSharedFile(options);
  if (file !== undefined) return file;
  const role = (await findContainerRole(env)) ?? findInstanceRole(env);
  if (role === undefined) throw noCredentials();
  return new RoleCredentials(role, bucket.ca, options);
}
