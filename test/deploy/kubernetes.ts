/** A Kubernetes cluster for tests: a real API server with RBAC, which stores its state in litecd, a real controller manager, and a Kubelet. */
import { generateKeyPairSync } from "node:crypto";
import { existsSync, symlinkSync, writeFileSync } from "node:fs";
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { vi } from "vitest";
import type { Machine, Outcome } from "../support/network/namespaces.js";
import { chart } from "./chart.js";
import { Engine, succeeded } from "./containers.js";
import { type Api, Kubelet, type RunningPod } from "./kubelet.js";

export const slowly = { timeout: 120_000, interval: 500 };

export class Kubernetes implements AsyncDisposable {
  readonly engine: Engine;
  /** The operator's working directory. As in the repository, the chart is in deploy/helm/litecd. */
  readonly cwd: string;
  #kubelet: Kubelet | undefined;

  private constructor(engine: Engine) {
    this.engine = engine;
    this.cwd = engine.volume("workstation");
  }

  /** With "scheduler", the real scheduler and volume binder replace the Kubelet, and no pod runs. */
  static async start(pods: "kubelet" | "scheduler" = "kubelet"): Promise<Kubernetes> {
    const cluster = new Kubernetes(await Engine.create());
    try {
      await cluster.#startControlPlane(pods);
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Runs a shell script on the operator's machine, which has kubectl, helm and litectl. */
  try(script: string): Promise<Outcome> {
    return this.engine.operator.run(["bash", "-ec", `set -o pipefail; ${script}`], this.#options);
  }

  /** Returns the output of a script that must succeed. */
  async run(script: string): Promise<string> {
    return (await succeeded(this.try(script))).trim();
  }

  get pods(): readonly RunningPod[] {
    return [...(this.#kubelet?.pods.values() ?? [])];
  }

  /** Returns a container of a running pod, for the equivalents of `kubectl exec` and `kubectl logs`. */
  container(pod: string, name = "litecd"): RunningPod["containers"][number] {
    const containers = this.pods.find(({ object }) => object.metadata?.name === pod)?.containers;
    const found = containers?.find(({ spec }) => spec.name === name);
    if (found === undefined) throw new Error(`pod ${pod} has no running container ${name}`);
    return found;
  }

  /** See {@link Kubelet.abandon}. */
  abandon(pod: string): Machine {
    if (this.#kubelet === undefined) throw new Error("no pod runs");
    return this.#kubelet.abandon(pod);
  }

  logs(pod: string, name: string): string {
    return this.container(pod, name)
      .runs.map((one) => one.output())
      .join("");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await using _ = this.engine;
    await this.#kubelet?.[Symbol.asyncDispose]();
  }

  get #options() {
    const { cwd, engine } = this;
    return { cwd, env: { HOME: cwd, PATH: engine.path, KUBECONFIG: join(cwd, "kubeconfig") } };
  }

  async #startControlPlane(pods: "kubelet" | "scheduler"): Promise<void> {
    const { cwd, engine } = this;
    const { address } = engine.operator;
    const spawn = (...words: string[]): unknown => engine.operator.spawn(words.join(" ").split(" "), this.#options);
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const kubeconfig = {
      apiVersion: "v1",
      kind: "Config",
      clusters: [
        { name: "test", cluster: { server: `https://${address}:6443`, "certificate-authority": "apiserver.crt" } },
      ],
      users: [{ name: "test", user: { token: "test" } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    symlinkSync(join(chart, "../.."), join(cwd, "deploy"));
    writeFileSync(join(cwd, "accounts.key"), privateKey.export({ type: "sec1", format: "pem" }));
    writeFileSync(join(cwd, "tokens.csv"), "test,admin,admin,system:masters\n");
    writeFileSync(join(cwd, "kubeconfig"), JSON.stringify(kubeconfig), { mode: 0o600 });
    spawn(
      "litecd --data-dir=control-plane --listen-peer-urls=http://127.0.0.1:12380",
      "--listen-client-urls=http://127.0.0.1:12379 --advertise-client-urls=http://127.0.0.1:12379",
    );
    spawn(
      `kube-apiserver --etcd-servers=http://127.0.0.1:12379 --advertise-address=${address} --cert-dir=.`,
      "--token-auth-file=tokens.csv --authorization-mode=RBAC --service-cluster-ip-range=10.1.0.0/24",
      "--service-account-issuer=test --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key",
    );
    await vi.waitFor(() => this.run("kubectl get --raw /readyz"), slowly);
    spawn(
      "kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false",
      "--service-account-private-key-file=accounts.key --root-ca-file=apiserver.crt",
      "--controllers=statefulset,serviceaccount,serviceaccount-token,disruption,pvc-protection,garbagecollector,namespace",
      ...(pods === "scheduler" ? ["--controllers=persistentvolume-binder"] : []),
    );
    if (pods === "scheduler") return void spawn("kube-scheduler --kubeconfig=kubeconfig --leader-elect=false");
    const socketPath = join(cwd, "api.sock");
    spawn("kubectl proxy --unix-socket=api.sock --disable-filter");
    await vi.waitUntil(() => existsSync(socketPath), slowly);
    this.#kubelet = new Kubelet(engine, createApi(socketPath));
  }
}

function createApi(socketPath: string): Api {
  return async (method, path, body) => {
    const text = body === undefined ? "" : JSON.stringify(body);
    const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    const headers = { "content-type": type, "content-length": Buffer.byteLength(text) };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request({ socketPath, method, path: `/api/v1/${path}`, headers }, resolve)
        .on("error", reject)
        .end(text);
    });
    const result = await json(response);
    // A pod may have been deleted or replaced since it was listed.
    if (response.statusCode === 404 || response.statusCode === 409) return undefined;
    if ((response.statusCode ?? 0) >= 300) throw new Error(`${method} ${path}: ${JSON.stringify(result)}`);
    return result;
  };
}
