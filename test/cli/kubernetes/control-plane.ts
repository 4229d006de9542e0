/** A real API server and controller manager. Their datastore is litecd, run with the flags and certificates that kubeadm generates. */
import { execFile, execFileSync, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { load } from "js-yaml";
import { vi } from "vitest";
import { readPage } from "../../docs/pages.js";
import { Background } from "../../interop/session.js";
import { freePorts } from "../../support/free-ports.js";
import { litecd } from "../../support/member.js";
import { litectl } from "../captured.js";

export const slowly = { timeout: 120_000, interval: 500 };

interface Probe {
  httpGet: { path: string };
}

interface Container {
  image: string;
  command: string[];
  securityContext?: object;
  livenessProbe: Probe;
  readinessProbe: Probe;
  startupProbe: Probe;
}

/** Returns the guide's YAML block that contains the text. */
function guideBlock(text: string): string {
  const blocks = readPage("docs/guides/kubernetes-datastore.md").matchAll(/```yaml\n([^`]*)```/g);
  return Array.from(blocks, ([, block = ""]) => block).find((block) => block.includes(text)) ?? "";
}

export class ControlPlane implements AsyncDisposable {
  readonly dir = mkdtempSync(join(tmpdir(), "litecd-kubeadm-"));
  readonly backupUrl = pathToFileURL(join(this.dir, "backup")).href;
  readonly #programs: Background[] = [];
  /** The container of the static pod. */
  container!: Container;
  metricsUrl = "";
  #endpoint = "";

  /** `apiServerFlags` are relative to {@link dir}. */
  async start(apiServerFlags: readonly string[]): Promise<void> {
    const [client, peer, metrics, secure] = await freePorts(4);
    this.#generateManifest();
    const ports: Record<string, unknown> = { 2379: client, 2380: peer, 2381: metrics };
    // The node's address does not exist here. The certificates also have the loopback address.
    const flags = this.container.command.slice(1).map((flag) =>
      flag
        .replace(/,https:\/\/192\.0\.2\.1:\d+/, "")
        .replace("192.0.2.1", "127.0.0.1")
        .replace(/:(23\d\d)\b/, (_, port: string) => `:${String(ports[port])}`),
    );
    this.#spawn(litecd.command, [
      ...litecd.args,
      ...flags,
      `--backup-url=${this.backupUrl}`,
      "--backup-interval=200ms",
    ]);
    [this.#endpoint, this.metricsUrl] = [`https://127.0.0.1:${client}`, `http://127.0.0.1:${metrics}`];
    writeFileSync(join(this.dir, "tokens.csv"), "test,admin,admin,system:masters\n");
    const server = {
      server: `https://127.0.0.1:${secure}`,
      "tls-server-name": "kubernetes",
      "certificate-authority": "pki/ca.crt",
    };
    const kubeconfig = {
      clusters: [{ name: "test", cluster: server }],
      users: [{ name: "test", user: { token: "test" } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    writeFileSync(join(this.dir, "kubeconfig"), JSON.stringify(kubeconfig), { mode: 0o600 });
    const apiServer = [
      `--etcd-servers=${this.#endpoint} --bind-address=127.0.0.1 --secure-port=${secure} --advertise-address=192.0.2.1`,
      "--etcd-cafile=pki/etcd/ca.crt --etcd-certfile=pki/apiserver-etcd-client.crt --etcd-keyfile=pki/apiserver-etcd-client.key",
      "--tls-cert-file=pki/apiserver.crt --tls-private-key-file=pki/apiserver.key --authorization-mode=RBAC",
      "--token-auth-file=tokens.csv --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer=test",
      "--service-account-key-file=pki/sa.pub --service-account-signing-key-file=pki/sa.key",
    ];
    this.#spawn("kube-apiserver", [...apiServer.join(" ").split(" "), ...apiServerFlags]);
    await vi.waitFor(() => this.kubectl("get --raw /readyz"), slowly);
    const manager = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --kube-api-qps=200";
    this.#spawn(
      "kube-controller-manager",
      `${manager} --service-account-private-key-file=pki/sa.key --root-ca-file=pki/ca.crt`.split(" "),
    );
  }

  /** Lets kubeadm write the certificates and the manifest, with the guide's configuration and patch. */
  #generateManifest(): void {
    const kubernetesVersion = execFileSync("kubeadm", ["version", "-o", "short"], { encoding: "utf8" }).trim();
    const [init, cluster] = ["InitConfiguration", "imageTag"].map((text) => {
      const documents = guideBlock(text).split("---\n");
      return load(documents.find((document) => document.includes(text)) ?? "") as { etcd: { local: object } };
    });
    const config = [
      {
        ...init,
        localAPIEndpoint: { advertiseAddress: "192.0.2.1" },
        nodeRegistration: { name: "node", criSocket: "unix:///none" },
        patches: { directory: this.dir },
      },
      {
        ...cluster,
        kubernetesVersion,
        certificatesDir: join(this.dir, "pki"),
        etcd: { local: { ...cluster?.etcd.local, dataDir: join(this.dir, "data") } },
      },
    ];
    writeFileSync(join(this.dir, "kubeadm.conf"), config.map((document) => JSON.stringify(document)).join("\n---\n"));
    writeFileSync(join(this.dir, "etcd.yaml"), guideBlock("runAsUser"));
    const phase = (...words: string[]) =>
      execFileSync("kubeadm", ["init", "phase", ...words, "--config=kubeadm.conf"], {
        cwd: this.dir,
        env: { ...process.env, KUBEADM_INIT_DRYRUN_DIR: join(this.dir, "dry-run") },
        stdio: "pipe",
      });
    phase("certs", "all");
    // Otherwise the manifest would be written to /etc/kubernetes.
    phase("etcd", "local", "--dry-run");
    const pod = load(readFileSync(join(this.dir, "dry-run/etcd.yaml"), "utf8")) as {
      spec: { containers: [Container] };
    };
    [this.container] = pod.spec.containers;
  }

  #spawn(program: string, args: readonly string[]): void {
    this.#programs.push(new Background(spawn(program, args, { cwd: this.dir }), args));
  }

  async kubectl(words: string, input = ""): Promise<string> {
    const args = ["--kubeconfig=kubeconfig", "--cache-dir=cache", ...words.split(" ")];
    const running = promisify(execFile)("kubectl", args, { cwd: this.dir, maxBuffer: 2 ** 28 });
    running.child.stdin?.on("error", () => undefined).end(input);
    return (await running).stdout;
  }

  litectl(...argv: string[]): ReturnType<typeof litectl> {
    const [ca, cert, key] = ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"].map((name) =>
      join(this.dir, "pki/etcd", name),
    );
    return litectl([
      ...argv,
      `--endpoints=${this.#endpoint}`,
      `--cacert=${ca}`,
      `--cert=${cert}`,
      `--key=${key}`,
      "--command-timeout=60s",
    ]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { child, exited } of this.#programs.toReversed()) {
      child.kill("SIGKILL");
      await exited;
    }
    rmSync(this.dir, { recursive: true, force: true });
  }
}
