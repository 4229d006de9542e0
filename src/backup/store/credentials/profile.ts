/** Reads the selected profile of AWS's shared credentials and config files. */
import { readFile } from "node:fs/promises";
import { devNull } from "node:os";
import { join } from "node:path";
import { externalDataInterceptor, parseKnownFiles } from "@smithy/core/config";
import { errorCode } from "../../../base/error-values.js";
import { systemErrorMessage } from "../../../base/go/system-errors.js";
import { decodeText } from "../../../base/text/text-encoding.js";
import type { StoreOptions } from "../types.js";
import { readVariable } from "../variables.js";

export type Settings = Readonly<Record<string, string | undefined>>;

export interface Profile {
  /** The options that select the profile in AWS's providers. */
  readonly init: { profile: string; filepath: string; configFilepath: string; ignoreCache: true };
  /** The settings of the profile, followed by those of each `source_profile`. Empty if the profile does not exist. */
  readonly chain: readonly Settings[];
  /** The section that the profile's `services` names, if it exists. */
  readonly services: Settings | undefined;
}

/** AWS's parser takes an unreadable file for an empty one, which would select another identity. Such a file is an error if `isStrict`. */
export async function readProfile(env: StoreOptions["env"], isStrict = true): Promise<Profile> {
  // Without either variable, AWS's code looks the user up, and throws if there is no entry, as in a minimal container.
  if (!process.env["HOME"]) process.env["USERPROFILE"] ||= devNull;
  const home = readVariable(env, "HOME") ?? readVariable(env, "USERPROFILE");
  const locate = async (variable: string, name: string): Promise<string> => {
    const given = readVariable(env, variable);
    const path = home === undefined ? given : (given?.replace(/^~(?=\/)/, () => home) ?? join(home, ".aws", name));
    try {
      if (path === undefined) return devNull;
      const text = decodeText(await readFile(path));
      if (isStrict) assertLines(text);
      externalDataInterceptor.interceptFile(path, normalize(text));
      return path;
    } catch (error) {
      const isOptional = given === undefined || name === "config";
      if (!isStrict || (isOptional && ["ENOENT", "ENOTDIR"].includes(errorCode(error)))) return devNull;
      throw new Error(`cannot read the S3 ${name} file ${path}: ${systemErrorMessage(error)}`, { cause: error });
    }
  };
  const filepath = await locate("AWS_SHARED_CREDENTIALS_FILE", "credentials");
  const configFilepath = await locate("AWS_CONFIG_FILE", "config");
  const profile = readVariable(env, "AWS_PROFILE") ?? "default";
  const init = { profile, filepath, configFilepath, ignoreCache: true } as const;
  const all = await parseKnownFiles(init);
  const chain: Settings[] = [];
  for (let next = all[profile]; next && !chain.includes(next); next = all[next["source_profile"] ?? ""])
    chain.push(next);
  const source = chain.at(-1)?.["source_profile"];
  if (isStrict && source !== undefined && all[source] === undefined)
    throw new Error(`no S3 credentials: the source_profile "${source}" does not exist`);
  return { init, chain, services: all[`services.${chain[0]?.["services"]}`] };
}

/**
 * Reads the profile for a process that may not need one. Such a service may have no access to its home directory, so the files must be
 * readable, and the profile must exist, only if AWS_PROFILE names one.
 */
export async function readOptionalProfile(env: StoreOptions["env"]): Promise<Profile> {
  const isNamed = (readVariable(env, "AWS_PROFILE") ?? "default") !== "default";
  const profile = await readProfile(env, isNamed);
  if (!isNamed || profile.chain.length > 0) return profile;
  throw new Error(
    `invalid AWS_PROFILE: there is no profile "${profile.init.profile}" in the AWS credentials or config file`,
  );
}

/** The AWS CLI ignores the case of a key, and extra spaces in a section's header. The parser for JavaScript would skip both. */
function normalize(text: string): string {
  return text
    .replace(/^\w+(?=\s*=)/gm, (key) => key.toLowerCase())
    .replace(/^\[(profile|services|sso-session)[ \t]+/gm, "[$1 ");
}

/** AWS's parser skips a line that it does not understand. */
function assertLines(text: string): void {
  const at = text.split("\n").findIndex((line) => !/^(\s|$|[#;]|\[\S(.*\S)?\]|[^:=\s]+\s*=)/.test(line));
  if (at >= 0) throw new Error(`line ${at + 1} must have the form "[name]" or "key = value"`);
}
