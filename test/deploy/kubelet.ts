/**
 * Stands in for the scheduler, the kubelet, a volume provisioner and cluster DNS. It runs every pod of an API server on an Engine: it mounts
 * and updates volumes, restarts containers, runs their probes, and reports the pod's status. A Service's name resolves to one ready pod.
 */
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { IConfigMap, IContainer, IPod, IProbe, IService } from "kubernetes-models/v1";
import type { Machine, MachineProcess } from "../support/network/namespaces.js";
import type { Container, Engine } from "./containers.js";

/** Sends a request to the API server. Resolves with undefined for a missing object. */
export type Api = (method: string, path: string, body?: object) => Promise<unknown>;

interface Running {
  readonly spec: IContainer;
  readonly container: Container;
  readonly start: () => MachineProcess;
  readonly runs: MachineProcess[];
  isStarted: boolean;
}

export interface RunningPod {
  readonly object: IPod;
  readonly machine: Machine;
  readonly containers: readonly Running[];
  isReady: boolean;
}

type Objects = Record<"secrets" | "configmaps" | "persistentvolumeclaims", readonly IConfigMap[]>;

const named = <Item extends Pick<IPod, "metadata">>(items: readonly Item[], pod: IPod, name?: string) =>
  items.find(({ metadata }) => metadata?.namespace === pod.metadata?.namespace && metadata?.name === name);
const pathOf = ({ metadata }: IPod): string => `namespaces/${metadata?.namespace}/pods/${metadata?.name}`;

export class Kubelet implements AsyncDisposable {
  /** Keyed by UID. */
  readonly pods = new Map<string, RunningPod>();
  readonly #engine: Engine;
  readonly #api: Api;
  readonly #loop: Promise<void>;
  readonly #abandoned = new Set<string>();
  #isStopped = false;

  constructor(engine: Engine, api: Api) {
    this.#engine = engine;
    this.#api = api;
    this.#loop = this.#run();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
  }

  /** Treats a pod's node as lost: nothing confirms the pod's deletion, and its processes run until the returned machine is removed. */
  abandon(name: string): Machine {
    const [uid, running] = [...this.pods].find(([, { object }]) => object.metadata?.name === name) ?? [];
    if (uid === undefined || running === undefined) throw new Error(`pod ${name} is not running`);
    this.#abandoned.add(uid);
    this.pods.delete(uid);
    return running.machine;
  }

  async #run(): Promise<void> {
    const list = async <Item>(path: string): Promise<Item[]> =>
      ((await this.#api("GET", path)) as { items: Item[] }).items;
    while (!this.#isStopped) {
      const pods = await list<IPod>("pods");
      const objects: Objects = {
        secrets: await list("secrets?fieldSelector=type!=helm.sh/release.v1"),
        configmaps: await list("configmaps"),
        persistentvolumeclaims: await list("persistentvolumeclaims"),
      };
      for (const [uid, running] of this.pods)
        if (!pods.some(({ metadata }) => metadata?.uid === uid)) await this.#stop(running);
      await Promise.all(pods.map((pod) => this.#sync(pod, objects)));
      this.#resolveServices(await list("services"));
      await sleep(500);
    }
  }

  async #sync(pod: IPod, objects: Objects): Promise<void> {
    const { uid = "", name, deletionTimestamp } = pod.metadata ?? {};
    if (this.#abandoned.has(uid)) return;
    const known = this.pods.get(uid);
    if (deletionTimestamp !== undefined) {
      if (known !== undefined) await this.#stop(known);
      return void (await this.#api("DELETE", pathOf(pod), { gracePeriodSeconds: 0, preconditions: { uid } }));
    }
    // Each pod gets a node of its own.
    if (pod.spec?.nodeName === undefined)
      return void (await this.#api("POST", `${pathOf(pod)}/binding`, { metadata: { name }, target: { name } }));
    const volumes = this.#syncVolumes(pod, objects);
    if (volumes === undefined) return;
    const running = known ?? (await this.#start(pod, volumes, objects));
    const isReady = (await Promise.all(running.containers.map((one) => check(one, running.machine)))).every(Boolean);
    if (known?.isReady === isReady) return;
    running.isReady = isReady;
    const conditions = [{ type: "Ready", status: isReady ? "True" : "False", lastTransitionTime: new Date() }];
    await this.#api("PATCH", `${pathOf(pod)}/status`, { metadata: { uid }, status: { phase: "Running", conditions } });
  }

  /** Returns the engine's volume for each of the pod's, or undefined if a claim is missing. */
  #syncVolumes(pod: IPod, objects: Objects): Map<string, string> | undefined {
    const volumes = new Map<string, string>();
    for (const { name, persistentVolumeClaim, secret } of pod.spec?.volumes ?? []) {
      const claim = named(objects.persistentvolumeclaims, pod, persistentVolumeClaim?.claimName);
      if (persistentVolumeClaim !== undefined && claim === undefined) return undefined;
      const volume = claim?.metadata?.uid ?? `${pod.metadata?.uid}-${name}`;
      volumes.set(name, volume);
      const directory = this.#engine.volume(volume, pod.spec?.securityContext?.fsGroup);
      if (secret === undefined) continue;
      const data = named(objects.secrets, pod, secret.secretName)?.data ?? {};
      for (const file of readdirSync(directory)) if (!(file in data)) rmSync(join(directory, file));
      for (const [file, value] of Object.entries(data)) {
        const path = join(directory, file);
        if (existsSync(path) && readFileSync(path, "base64") === value) continue;
        writeFileSync(`${path}.new`, value, { encoding: "base64", mode: secret.defaultMode ?? 0o644 });
        renameSync(`${path}.new`, path);
      }
    }
    return volumes;
  }

  async #start(pod: IPod, volumes: Map<string, string>, objects: Objects): Promise<RunningPod> {
    const machine = await this.#engine.machine([hostNameOf(pod)]);
    const { runAsUser, fsGroup } = pod.spec?.securityContext ?? {};
    const containers = (pod.spec?.containers ?? []).map((spec): Running => {
      const env: Record<string, string> = { KUBERNETES_SERVICE_HOST: this.#engine.operator.address };
      env["KUBERNETES_SERVICE_PORT"] = "6443";
      const expand = (text: string): string => text.replaceAll(/\$\((\w+)\)/g, (all, key: string) => env[key] ?? all);
      for (const { secretRef } of spec.envFrom ?? [])
        for (const [key, value] of Object.entries(named(objects.secrets, pod, secretRef?.name)?.data ?? {}))
          env[key] = atob(value);
      for (const { name, value = "", valueFrom } of spec.env ?? []) {
        const { name: map, key = "" } = valueFrom?.configMapKeyRef ?? {};
        const own = valueFrom?.fieldRef?.fieldPath === "metadata.name" ? pod.metadata?.name : undefined;
        env[name] = own ?? named(objects.configmaps, pod, map)?.data?.[key] ?? expand(value);
      }
      const mounts = (spec.volumeMounts ?? []).map(({ name, mountPath: path, readOnly }) => ({
        volume: volumes.get(name) ?? "",
        path,
        isReadOnly: readOnly === true,
      }));
      const container = this.#engine.container(machine, { env, mounts, user: `${runAsUser}:${fsGroup}` });
      const start = (): MachineProcess => container.start((spec.args ?? []).map(expand), spec.command?.map(expand));
      return { spec, container, start, runs: [start()], isStarted: false };
    });
    const running = { object: pod, machine, containers, isReady: false };
    this.pods.set(pod.metadata?.uid ?? "", running);
    return running;
  }

  async #stop({ object, machine, containers }: RunningPod): Promise<void> {
    const runs = containers.flatMap((one) => one.runs.slice(-1)).filter(isAlive);
    for (const { child } of runs) {
      // The child is `unshare`, which forwards no signals.
      const pid = Number(readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8"));
      if (pid > 0) process.kill(pid, "SIGTERM");
    }
    const grace = sleep((object.spec?.terminationGracePeriodSeconds ?? 30) * 1000, undefined, { ref: false });
    await Promise.race([Promise.all(runs.map(({ exited }) => exited)), grace]);
    await machine.remove();
    this.#engine.setHosts([hostNameOf(object)], undefined);
    this.pods.delete(object.metadata?.uid ?? "");
  }

  #resolveServices(services: readonly IService[]): void {
    for (const { metadata, spec } of services.filter((service) => service.spec?.clusterIP !== "None")) {
      const target = [...this.pods.values()].find(
        ({ object, isReady }) =>
          isReady &&
          object.metadata?.namespace === metadata?.namespace &&
          Object.entries(spec?.selector ?? {}).every(([key, value]) => object.metadata?.labels?.[key] === value),
      );
      this.#engine.setHosts([`${metadata?.name}.${metadata?.namespace}.svc`], target?.machine.address);
    }
  }
}

function hostNameOf({ metadata, spec }: IPod): string {
  return `${metadata?.name}.${spec?.subdomain}.${metadata?.namespace}.svc.cluster.local`;
}

function isAlive({ child }: MachineProcess): boolean {
  return child.exitCode === null && child.signalCode === null;
}

/** Restarts the container if it has exited. Returns whether it is ready. */
async function check(running: Running, machine: Machine): Promise<boolean> {
  const { spec, container, runs } = running;
  if (!runs.slice(-1).every(isAlive)) {
    runs.push(running.start());
    running.isStarted = false;
  }
  const passes = async (probe: IProbe | undefined): Promise<boolean> => {
    if (probe === undefined) return true;
    const port = spec.ports?.find(({ name }) => name === probe.httpGet?.port)?.containerPort;
    const request = ["curl", "--fail", "--max-time", "2", `http://${machine.address}:${port}${probe.httpGet?.path}`];
    return (await (probe.exec ? container.exec(probe.exec.command ?? []) : machine.run(request))).code === 0;
  };
  running.isStarted ||= await passes(spec.startupProbe);
  return running.isStarted && (await passes(spec.readinessProbe));
}
