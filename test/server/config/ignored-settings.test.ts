/** Settings that are misspelled, empty, repeated or overridden by a config file. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { parseManaged } from "../../../src/server/managed/config.js";
import { assertUsable } from "../../../src/server/member/directory-checks.js";
import { configOf, errorOf, file, parse } from "./parse.js";

const key = "age1c5jz9qe8l4g0gznxzle2lfm6c4z3l8fh2y372vefuwnx69wlautqpv46yw";
const otherKey = "age1pz8gq2lkpsh48yasf8eufk3ymgzq66gcu5sudeddgm9zkhr5py8qmtewth";
const backup = "backup-url: s3://b/p\n";
const tls = "listen-client-urls: https://127.0.0.1:1\nclient-transport-security:\n  cert-file: c\n  key-file: k\n";
const withFile = "--config-file=c.yaml";

type Env = Readonly<Record<string, string>>;

describe("a setting that protects the member", () => {
  it.each<[string, string]>([
    ["ETCD_BACKUP_RECIPIENTS", key],
    ["ETCD_BACKUP_RECIPIENT", ""],
    ["ETCD_BACKUP_RECIPIENTS", ""],
    ["LITECD_BACKUP_RECIPIENT", key],
    ["etcd_backup_recipient", key],
    ["ETCD_BACKUP_ENCRYPTION_KEY", key],
    ["ETCD_BACKUP_ENCRYPT", "true"],
    ["ETCD_BACKUP_RETENSION", "30d"],
    ["ETCD_CLIENT_CERT_AUHT", "yes"],
    ["ETCD_CA_FILE", "/ca"],
    ["ETCD_PEER_CA_FILE", "/ca"],
    ["ETCD_LISTEN_CLIENT_URL", "https://127.0.0.1:1"],
    ["ETCD_ROOT_PASSWORD", "hunter2"],
    ["ETCD_ROOT_PASSWORD_FILE", "/secret"],
    ["ECTD_BACKUP_RECIPIENT", key],
    ["BACKUP_RECIPIENT", key],
    ["ETCD_CONFIGFILE", "c.yaml"],
    ["ETCD_CONF_FILE", "c.yaml"],
    ["ETCD_CONFIG", "c.yaml"],
    ["LITECD_CONFIG_FILE", "c.yaml"],
  ])("stops the start if it is written as %s=%s", (variable, text) => {
    const error = errorOf("--backup-url=s3://b/p", { env: { [variable]: text } });
    expect(error).toMatch(new RegExp(`^2 ${variable} `));
    expect(error).not.toContain(text || "=");
  });

  it.each<[string, string]>([
    [`${backup}backup-recipients: [${key}]`, "backup-recipients"],
    [`${backup}backup-recipient:`, "backup-recipient"],
    [`${backup}backup-recipient: []`, "backup-recipient"],
    [`${backup}backup-recipient: ${key}\nbackup-recipient: ${otherKey}`, "backup-recipient"],
    [`${backup}backup: {recipients: [${key}]}`, "backup.recipients"],
    ["backup: {url: 's3://b/p'}", "backup.url"],
    [`${tls}  trusted-ca-file: ca\n  crl-file: crl`, "client-transport-security.crl-file"],
    [`${tls}  ca-file: ca`, "client-transport-security.ca-file"],
    [`${tls}  trusted-ca-file: ca\n${tls}`, "client-transport-security.trusted-ca-file"],
    ["client-transport-securty: {auto-tls: true}", "client-transport-securty.auto-tls"],
    ["peer-transport-security: {peer-trusted-ca-file: ca}", "peer-transport-security.peer-trusted-ca-file"],
  ])("stops the start if the config file is %j", (content, path) => {
    expect(errorOf(withFile, file(content))).toContain(`2 ${path} in the config file `);
  });

  it.each<[string, string, string]>([
    ["ETCD_BACKUP_RECIPIENT", key, backup],
    ["ETCD_BACKUP_RECIPIENT", key, `${backup}backup-recipient: ${otherKey}`],
    ["ETCD_BACKUP_URL", "s3://b/p", "name: a"],
    ["ETCD_BACKUP_RETENTION", "0", backup],
    ["ETCD_TRUSTED_CA_FILE", "ca", tls],
    ["ETCD_TLS_MIN_VERSION", "TLS1.3", tls],
    ["ETCD_LISTEN_PEER_URLS", "https://127.0.0.1:1", tls],
    ["ETCD_AUTH_TOKEN_TTL", "60", tls],
  ])("stops the start if %s=%s is overridden by %j", (variable, text, content) => {
    expect(errorOf(withFile, { ...file(content), env: { [variable]: text } })).toContain(
      `2 ${variable} would be ignored`,
    );
    const flag = `--${variable.slice("ETCD_".length).toLowerCase().replaceAll("_", "-")}`;
    expect(errorOf(`${withFile} ${flag}=${text}`, file(content))).toContain(`2 ${flag} would be ignored`);
  });

  it("stops the start if a second --backup-recipient drops the first", () => {
    expect(errorOf(`--backup-url=s3://b/p --backup-recipient=${key} --backup-recipient=${otherKey}`)).toMatch(/^2 /);
  });

  it.each<[string, Env, string]>([
    [
      "a repeated value",
      { ETCD_BACKUP_RECIPIENT: key, ETCD_BACKUP_URL: "s3://b/p" },
      `${backup}backup-recipient: [${key}]`,
    ],
    ["a repeated duration", { ETCD_BACKUP_RETENTION: "1h" }, `${backup}backup-retention: 3600000000000`],
    ["a weaker value", { ETCD_BCRYPT_COST: "4", ETCD_AUTO_TLS: "true", ETCD_CLIENT_CERT_AUTH: "false" }, tls],
    ["a flag that is documented as ignored", { ETCD_CLIENT_CERT_FILE: "c", ETCD_CLIENT_KEY_FILE: "k" }, tls],
    ["placeholders", { ETCD_BACKUP_URL: "", ETCD_BACKUP_RECIPIENT: "", ETCD_TRUSTED_CA_FILE: "" }, "backup-recipient:"],
    ["another name for the file", { ETCD_CONF_FILE: "c.yaml", ETCD_CONFIG_FILE: "", ETCD_CONF_DIR: "d" }, backup],
    ["a switch that is off", { ETCD_BACKUP_ENCRYPT: "false" }, backup],
    [
      "variables of other programs",
      { ETCD_HOST: "h", ETCD_KEY: "/k", ETCD_BACKUP_DIR: "d", ETCD_CA_CERT: "c" },
      backup,
    ],
    ["a merged default", {}, "defaults: &x {bcrypt-cost: 12}\n<<: *x\nbcrypt-cost: 11"],
  ])("does not stop the start for %s", (_, env, content) => {
    expect(parse(withFile, { ...file(content), env })).toMatchObject({ kind: "config" });
  });

  it("is not confused with the variables that Kubernetes injects for Services", () => {
    const env = Object.fromEntries(
      ["ETCD_BACKUP", "ETCD_BACKUP_ENCRYPTED", "ETCD_CLIENT", "ETCD_PEER", "ETCD_CRL"].flatMap((service) => [
        [`${service}_SERVICE_HOST`, "10.0.0.9"],
        [`${service}_SERVICE_PORT_HTTP`, "80"],
        [`${service}_PORT`, "tcp://10.0.0.9:80"],
        [`${service}_PORT_80_TCP_PROTO`, "tcp"],
      ]),
    );
    expect(parse("--backup-url=s3://b/p", { env }).kind).toBe("config");
    const argv = ["--advertise=h", "--data-dir=d", "--backup-url=s3://b/p"];
    expect(parseManaged("init", { argv, env, readFile: () => "" }).parsed.kind).toBe("config");
  });
});

function addMember(dataDir: string): void {
  mkdirSync(join(dataDir, "member"), { recursive: true });
  for (const name of ["raft.db", "state-1.db"]) writeFileSync(join(dataDir, "member", name), "");
}

const check = (ignored: string, dataDir: string): void =>
  assertUsable(configOf(withFile, { ...file(`data-dir: ${dataDir}`), env: { ETCD_DATA_DIR: ignored } }));

function directories(): { readonly used: string; readonly empty: string } {
  const root = mkdtempSync(join(tmpdir(), "litecd-ignored-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const [used, empty] = [join(root, "used.etcd"), join(root, "empty")];
  addMember(used);
  mkdirSync(empty);
  return { used, empty };
}

describe("an ignored setting that names other members", () => {
  const two = "a=http://a:2380,b=http://b:2380";

  it.each<[string, string]>([
    ["ETCD_INITIAL_CLUSTER", two],
    ["ETCD_INITAL_CLUSTER", two],
    ["ETCD_INITIAL_CLUSTER_STATE", "existing"],
    ["ETCD_DISCOVERY_SRV", "example.com"],
    ["ETCD_DISCOVERY_ENDPOINTS", "d:2379"],
    ["ETCD_DISCOVERY", "https://d/token"],
  ])("stops a member from bootstrapping alone, but not from restarting: %s", (variable, text) => {
    const { used, empty } = directories();
    const start = (content: string) => () =>
      assertUsable(configOf(withFile, { ...file(content), env: { [variable]: text } }));
    expect(start(`data-dir: ${empty}`)).toThrow(`${variable} is misspelled or overridden`);
    expect(start(`data-dir: ${used}`)).not.toThrow();
    expect(start(`data-dir: ${empty}\nname: a\ninitial-cluster: ${two}`)).not.toThrow();
  });

  it("is not assumed for one member with several URLs", () => {
    const env = { ETCD_INITIAL_CLUSTER: "a=http://a:1,a=http://a:2", ETCD_INITIAL_CLUSTER_STATE: "new" };
    expect(configOf(withFile, { ...file("name: a"), env }).ignoredCluster).toBeUndefined();
  });
});

describe("an ignored data directory", () => {
  it("stops a member without data from starting while it holds a member", () => {
    const { used, empty } = directories();
    const inFile = file(`data-dir: ${empty}`);
    for (const config of [
      configOf(withFile, { ...inFile, env: { ETCD_DATA_DIR: used } }),
      configOf(`${withFile} --data-dir=${used}`, inFile),
      configOf(withFile, { ...file("name: other"), env: { ETCD_NAME: used.replace(/\.etcd$/, "") } }),
      configOf(withFile, file(`data_dir: ${used}`)),
      configOf("", { env: { ETCD_DATADIR: used } }),
    ])
      expect(() => assertUsable(config)).toThrow(`${used} holds a member's data`);
    expect(readdirSync(empty)).toEqual([]);
  });

  it("does not matter if it is empty, or if the directory in effect has data", () => {
    const { used, empty } = directories();
    expect(() => check(empty, join(empty, "new"))).not.toThrow();
    expect(() => check(`${used}/`, used)).not.toThrow();
    addMember(empty);
    expect(() => check(used, empty)).not.toThrow();
  });
});
