/** The settings of a Helm release, which the chart validates and renders into a ConfigMap, and the context of one pass of the agent. */
import type { Permission } from "../client/index.js";
import type { Logger } from "../runtime/logger.js";
import type { Data, KubernetesApi } from "./api.js";

export interface DeclaredUser {
  readonly secretName: string;
  readonly prefixes: Readonly<Record<string, Permission["kind"]>>;
  readonly root: boolean;
}

/** Empty strings stand for values that are not set. */
export interface RestoreSource {
  readonly url: string;
  readonly at: string;
  readonly revision: string;
  readonly timeline: string;
  readonly snapshot: string;
  readonly secretName: string;
  readonly reviveCredentials: boolean;
}

export interface Release {
  /** The members' host names, by ordinal. */
  readonly hosts: readonly string[];
  /** The names of the release's objects. */
  readonly statefulSet: string;
  readonly serviceAccount: string;
  readonly record: string;
  readonly tokenSecret: string;
  readonly rootSecret: string;
  /** The volume claims of ordinals that have no pod. */
  readonly idleClaims: readonly string[];
  /** Labels for the objects that the agent creates. */
  readonly labels: Data;
  readonly users: Readonly<Record<string, DeclaredUser>>;
  readonly hasPasswords: boolean;
  readonly certificateSeconds: number;
  readonly restore: RestoreSource;
}

/** The member that shares the agent's pod, and the agent's resources. */
export interface Pod {
  readonly host: string;
  readonly clientUrl: string;
  readonly dataDir: string;
  /** A directory in memory. */
  readonly runDir: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly api: Pick<KubernetesApi, keyof KubernetesApi>;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

export interface Pass extends Pod {
  readonly release: Release;
}

export function claimName({ host }: Pod): string {
  return `member-${host.split(".", 1).join()}`;
}

/** The agent cannot go on yet, for a reason that is not a failure. */
export class Waiting extends Error {
  override readonly name = "Waiting";
}

/** Reads the settings through the API, because the kubelet can take minutes to update a mounted ConfigMap. */
export async function readRelease(api: Pod["api"], configMap: string): Promise<Release> {
  const text = (await api.get("ConfigMap", configMap))?.data["agent"];
  if (text === undefined) throw new Error(`ConfigMap ${configMap} does not exist, or lacks the key "agent"`);
  return JSON.parse(text) as Release;
}
