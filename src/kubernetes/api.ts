/** A client for the few Kubernetes API calls that the agent needs. Every call names its object, so a Role can list the objects. */
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { errorMessage } from "../base/error-values.js";

const collections = {
  ConfigMap: ["api/v1", "configmaps"],
  Secret: ["api/v1", "secrets"],
  ServiceAccount: ["api/v1", "serviceaccounts"],
  PersistentVolumeClaim: ["api/v1", "persistentvolumeclaims"],
  Pod: ["api/v1", "pods"],
  StatefulSet: ["apis/apps/v1", "statefulsets"],
} as const;

type Kind = keyof typeof collections;
export type Data = Readonly<Record<string, string>>;

export interface Stored {
  readonly createdMs: number;
  readonly version: string;
  readonly annotations?: Data | undefined;
  /** The revision of the pod template that a Pod has, or that a StatefulSet wants. */
  readonly revision?: string | undefined;
  /** The size that a PersistentVolumeClaim requests. */
  readonly storageBytes?: number | undefined;
  /** A Secret's values are decoded. */
  readonly data: Data;
}

export interface Change {
  readonly kind: "ConfigMap" | "Secret";
  readonly name: string;
  /** Applied only when the object is created. */
  readonly labels: Data;
  readonly data: Data;
}

/** The fields of a response that are used. */
interface ResponseBody {
  readonly message?: string;
  readonly metadata?: {
    readonly creationTimestamp?: string;
    readonly resourceVersion?: string;
    readonly labels?: Data;
    readonly annotations?: Data;
  };
  readonly spec?: { readonly resources?: { readonly requests?: { readonly storage?: string } } };
  readonly status?: { readonly updateRevision?: string };
  readonly data?: Data;
}

export interface ApiOptions {
  readonly host: string;
  readonly port: string;
  /** Holds `token`, `ca.crt` and `namespace`. The kubelet may add or replace them at any time. */
  readonly credentialsDir: string;
  readonly signal: AbortSignal;
}

const verbs = { GET: "read", PATCH: "write", DELETE: "delete" } as const;
const timeoutMs = 10_000;

export class KubernetesApi {
  /** How far this machine's clock was ahead of the API server's at the last response. */
  clockAheadMs = 0;
  readonly #options: ApiOptions;

  constructor(options: ApiOptions) {
    this.#options = options;
  }

  /** Resolves with undefined only if the API server confirms that the object does not exist. */
  async get(kind: Kind, name: string): Promise<Stored | undefined> {
    const body = await this.#send("GET", kind, name);
    if (body === undefined) return undefined;
    const { metadata, spec, status, data = {} } = body;
    return {
      createdMs: Date.parse(metadata?.creationTimestamp ?? ""),
      version: metadata?.resourceVersion ?? "",
      annotations: metadata?.annotations,
      revision: status?.updateRevision ?? metadata?.labels?.["controller-revision-hash"],
      storageBytes: parseQuantity(spec?.resources?.requests?.storage ?? ""),
      data: kind === "Secret" ? recode(data, "base64", "utf8") : data,
    };
  }

  /**
   * Sets keys, and leaves the others unchanged. Rejects if the object has changed since `before` was read, or if another writer has
   * created it with different values.
   */
  async write({ kind, name, labels, data: plain }: Change, before: Stored | undefined): Promise<void> {
    const data = kind === "Secret" ? recode(plain, "utf8", "base64") : plain;
    // A Role cannot limit POST to a name, so creation uses server-side apply. A new field manager conflicts with every other writer.
    const patch =
      before === undefined
        ? { type: "apply-patch+yaml", body: { apiVersion: "v1", kind, metadata: { name, labels }, data } }
        : { type: "merge-patch+json", body: { metadata: { resourceVersion: before.version }, data } };
    const manager = before === undefined ? `litecd-${randomUUID()}` : "litecd";
    if ((await this.#send("PATCH", kind, name, { ...patch, manager })) === undefined)
      throw new Error(`cannot write ${kind} ${name}: it was deleted`);
  }

  async annotate(kind: Kind, name: string, annotations: Data): Promise<void> {
    await this.#send("PATCH", kind, name, {
      type: "merge-patch+json",
      body: { metadata: { annotations } },
      manager: "litecd",
    });
  }

  async deletePod(name: string): Promise<void> {
    await this.#send("DELETE", "Pod", name);
  }

  async #send(
    method: keyof typeof verbs,
    kind: Kind,
    name: string,
    patch?: { readonly type: string; readonly body: object; readonly manager: string },
  ): Promise<ResponseBody | undefined> {
    const { host, port, credentialsDir } = this.#options;
    const read = (file: string): string => readFileSync(join(credentialsDir, file), "utf8").trim();
    const [group, collection] = collections[kind];
    const signal = AbortSignal.any([this.#options.signal, AbortSignal.timeout(timeoutMs)]);
    try {
      const query = patch === undefined ? "" : `?fieldManager=${patch.manager}`;
      const path = `/${group}/namespaces/${read("namespace")}/${collection}/${encodeURIComponent(name)}${query}`;
      const headers = {
        authorization: `Bearer ${read("token")}`,
        ...(patch === undefined ? {} : { "content-type": `application/${patch.type}` }),
      };
      const options = { host, port, path, headers, signal, ca: read("ca.crt"), method };
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        request(options, resolve)
          .on("error", reject)
          .end(patch && JSON.stringify(patch.body));
      });
      const { statusCode = 0, headers: received } = response;
      // The parser's message could quote a Secret.
      const body = (await json(response).catch(() => undefined)) as (ResponseBody & { reason?: string }) | undefined;
      if (received.date !== undefined) this.clockAheadMs = Date.now() - Date.parse(received.date);
      if (statusCode === 404 && body?.reason === "NotFound") return undefined;
      if (statusCode < 300 && body?.metadata !== undefined) return body;
      throw new Error(body?.message ?? `unexpected response with status ${statusCode}`);
    } catch (cause) {
      const reason = signal.aborted ? "the API server did not respond in time" : errorMessage(cause);
      throw new Error(`cannot ${verbs[method]} ${kind} ${name}: ${reason}`, { cause });
    }
  }
}

/** Parses a quantity as the API server prints it: 20Gi, 500M, 1e9, or 1288490188800m for 1.2Gi. */
export function parseQuantity(text: string): number | undefined {
  const [, digits, prefix = "", binary] = /^(\d+(?:e\d+)?)(?:([mkKMGTPE])(i)?)?$/.exec(text) ?? [];
  if (digits === undefined) return undefined;
  const power = prefix === "m" ? -1 : ["", "K", "M", "G", "T", "P", "E"].indexOf(prefix.toUpperCase());
  return Math.round(Number(digits) * (binary === undefined ? 1000 : 1024) ** power);
}

function recode(data: Data, from: BufferEncoding, to: BufferEncoding): Data {
  return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, Buffer.from(value, from).toString(to)]));
}
