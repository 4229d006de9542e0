/** An in-memory Kubernetes API for the agent's tests. test/deploy/kubernetes.test.ts runs the agent against a real one. */
import type { Change, Stored } from "../../src/kubernetes/api.js";
import type { Pass, Release } from "../../src/kubernetes/release.js";
import { silentLogger } from "../../src/runtime/logger.js";

export class FakeApi {
  readonly objects = new Map<string, Stored>();
  clockAheadMs = 0;
  writes = 0;
  /** Runs before and after each call takes effect. If it throws, the call fails. */
  onCall: (call: string) => void = () => {};

  constructor() {
    this.set("StatefulSet/db");
    this.set("ServiceAccount/db-members-agent");
    this.update("PersistentVolumeClaim/member-127", { storageBytes: 2 ** 30 });
  }

  set(path: string, data: Stored["data"] = {}, createdMs = 1_000_000): void {
    this.objects.set(path, { data, createdMs, version: `${++this.writes}` });
  }

  data(path: string): Stored["data"] {
    return this.objects.get(path)?.data ?? {};
  }

  async get(kind: string, name: string): Promise<Stored | undefined> {
    this.onCall(`get ${kind}/${name}`);
    return this.objects.get(`${kind}/${name}`);
  }

  async annotate(kind: string, name: string, annotations: Stored["data"]): Promise<void> {
    this.update(`${kind}/${name}`, { annotations });
  }

  async deletePod(name: string): Promise<void> {
    this.objects.delete(`Pod/${name}`);
  }

  update(path: string, fields: Partial<Stored>): void {
    this.objects.set(path, { data: {}, createdMs: 0, version: "", ...this.objects.get(path), ...fields });
  }

  async write({ kind, name, data }: Change, before: Stored | undefined): Promise<void> {
    const path = `${kind}/${name}`;
    this.onCall(`write ${path}`);
    if (this.objects.get(path)?.version !== before?.version) throw new Error(`conflict on ${path}`);
    this.set(path, { ...before?.data, ...data });
    this.onCall(`wrote ${path}`);
  }
}

export const noRestore = {
  url: "",
  at: "",
  revision: "",
  timeline: "",
  snapshot: "",
  secretName: "",
  reviveCredentials: false,
};

export function createPass(api: FakeApi, pod: Partial<Pass>, release: Partial<Release> = {}): Pass {
  return {
    host: "127.0.0.1",
    clientUrl: "",
    dataDir: "",
    runDir: "",
    env: {},
    api,
    logger: silentLogger,
    signal: new AbortController().signal,
    ...pod,
    release: {
      hosts: ["127.0.0.1"],
      statefulSet: "db",
      serviceAccount: "db-members-agent",
      record: "record",
      tokenSecret: "token",
      rootSecret: "root",
      idleClaims: ["member-db-3"],
      labels: {},
      users: {},
      hasPasswords: false,
      certificateSeconds: 86_400,
      restore: noRestore,
      ...release,
    },
  };
}
