/**
 * Creates CAs and certificates for members that are started with etcd's flags. The output directory has the folders `ca`, `members/NAME`
 * and `clients/USER`. Existing folders are never changed.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { isIP, isIPv6 } from "node:net";
import { join } from "node:path";
import { fileName } from "../../base/files/file-names.js";
import { canonicalIpv6 } from "../../base/net/sockets.js";
import { decodePem } from "../../base/text/text-encoding.js";
import { formatBundle } from "../../certificates/bundle.js";
import type { PerCa } from "../../certificates/ca-file.js";
import {
  caValidityMs,
  createCa,
  createClientPair,
  createPair,
  type KeyPair,
  type Validity,
  validFor,
} from "../../certificates/issue.js";
import { OperationError } from "../operation-error.js";
import { certificateFacts, certificatesIn, readInputFile } from "./certificate-facts.js";
import { type OutputFile, toFileName, writeFolder } from "./output-files.js";

interface Member {
  readonly name: string;
  /** The first host is the advertised one. */
  readonly hosts: readonly string[];
}

interface Plan {
  readonly directory: string;
  /** Each is `HOST` or `NAME=HOST[,HOST...]`. */
  readonly members: readonly string[];
  readonly users: readonly string[];
  readonly validityMs: number;
  readonly ports: PerCa<number>;
}

/** A folder of the output directory. */
interface Folder {
  readonly path: string;
  readonly isNew: boolean;
  readonly expires: Date;
}

export interface CreatedCertificates {
  readonly ca: Folder;
  /** All members in the directory, including those of earlier runs. Each flag is a name and a value. */
  readonly members: readonly (Folder & Member & { readonly peerUrl: string; readonly flags: readonly Flag[] })[];
  /** `user` is empty for the certificate without a common name. */
  readonly clients: readonly (Folder & { readonly user: string })[];
}

type Flag = readonly [name: string, value: string];

/** The name of the folder of the certificate without a common name. */
const noCommonName = "no-cn";
/** Names that every server certificate has, for clients on the member's machine and for etcd's own JSON gateway. */
const localHosts = ["localhost", "127.0.0.1", "::1"];

/** Creates the missing folders. Throws OperationError, before it writes anything, if the plan conflicts with the directory. */
export async function createCertificates(plan: Plan): Promise<CreatedCertificates> {
  const { directory, ports } = plan;
  const members = mergeMembers(directory, plan.members.map(parseMember));
  const users = [...new Set([...plan.users, ""])];
  checkUsers(directory, users);
  const isNew = !exists(join(directory, "ca"));
  if (isNew) await createCas(directory);
  const cas = { peer: readCa(directory, "peer"), client: readCa(directory, "client") };
  const validity = validFor(plan.validityMs, Date.now());
  const endpoints = members.map((member) => advertisedUrl(member, ports.client));
  const created = {
    members: [] as CreatedCertificates["members"][number][],
    clients: [] as CreatedCertificates["clients"][number][],
  };
  for (const member of members) {
    const path = memberFolder(directory, member.name);
    const folder = await ensureFolder(path, "server.crt", () => memberFiles(member, cas, validity));
    const flags = memberFlags(member, members, plan);
    created.members.push({ ...folder, ...member, peerUrl: advertisedUrl(member, ports.peer), flags });
  }
  for (const user of users) {
    const folder = await ensureFolder(clientFolder(directory, user), "client.crt", async () => {
      const pair = await createClientPair(cas.client, user === "" ? undefined : user, validity);
      return [
        ...pairFiles("client", pair),
        { path: "ca.crt", text: cas.client.cert, isPublic: true },
        { path: "bundle.json", text: formatBundle({ endpoints, ca: cas.client.cert, ...pair }) },
      ];
    });
    created.clients.push({ ...folder, user });
  }
  return { ca: { path: join(directory, "ca"), isNew, expires: certificateFacts(cas.client.cert).expires }, ...created };
}

function parseMember(text: string): Member {
  const at = text.indexOf("=");
  const hosts = [
    ...new Set(
      text
        .slice(at + 1)
        .split(",")
        .map(parseHost),
    ),
  ];
  const name = at === -1 ? (hosts[0] ?? "").replaceAll(":", "_") : text.slice(0, at);
  if (/^\w[\w.-]{0,63}$/.test(name)) return { name, hosts };
  const rule = "write NAME=HOST, with a name of up to 64 letters, digits, '.', '_' and '-'";
  throw new OperationError("argument", `invalid member name ${JSON.stringify(name)}: ${rule}`);
}

/** Returns a host in canonical form, so that it can be compared with the names in a certificate. */
function parseHost(text: string): string {
  const host = text.replace(/^\[(.*)\]$/, "$1").toLowerCase();
  if (isIPv6(host) && !host.includes("%")) {
    const canonical = canonicalIpv6(host);
    if (canonical !== "::") return canonical;
  }
  const isName = /^\w[\w-]*(?:\.\w[\w-]*)*$/.test(host) && !/^[\d.]+$/.test(host);
  if (isName || (isIP(host) === 4 && host !== "0.0.0.0")) return host;
  const rule = "use a DNS name or an IP address of the member, without a scheme or port";
  throw new OperationError("argument", `invalid host ${JSON.stringify(text)}: ${rule}`);
}

/** Returns the members of earlier runs and the new ones, sorted by name. */
function mergeMembers(directory: string, wanted: readonly Member[]): readonly Member[] {
  const folder = join(directory, "members");
  const names = exists(folder) ? readdirSync(fileName(folder)).filter((name) => !name.startsWith(".")) : [];
  const members = new Map(names.map((name) => [name, readMember(directory, name)]));
  for (const member of wanted) {
    const { name, hosts } = member;
    const known = members.get(name);
    if (known === undefined) members.set(name, member);
    else if (known.hosts[0] !== hosts[0] || !hosts.every((host) => known.hosts.includes(host))) {
      if (!names.includes(name)) throw new OperationError("argument", `member ${name} is given twice`);
      const advice = `to replace it, delete ${memberFolder(directory, name)} and run this command again`;
      throw new OperationError("failed", `member ${name} already has a certificate for other hosts; ${advice}`);
    }
  }
  if (members.size === 0) throw new OperationError("argument", "name the members, as in: m1=10.0.0.1 m2=10.0.0.2");
  const sorted = [...members.values()].toSorted((left, right) => (left.name < right.name ? -1 : 1));
  for (const { name, hosts } of sorted) {
    const other = sorted.find((each) => each.name !== name && each.hosts[0] === hosts[0]);
    if (other === undefined) continue;
    const advice = "give each its own first host; on one machine, use 127.0.0.1, 127.0.0.2 and so on";
    throw new OperationError("argument", `members ${name} and ${other.name} both advertise ${hosts[0]}: ${advice}`);
  }
  return sorted;
}

function readMember(directory: string, name: string): Member {
  const [{ subjectAltName = "" }] = certificatesIn(readInputFile(join(memberFolder(directory, name), "server.crt")));
  return { name, hosts: subjectAltName.split(", ").map((entry) => parseHost(entry.slice(entry.indexOf(":") + 1))) };
}

/** Throws if two users would share a folder. */
function checkUsers(directory: string, users: readonly string[]): void {
  for (const user of users) {
    const folder = clientFolder(directory, user);
    const stored = exists(folder) ? certificatesIn(readInputFile(join(folder, "client.crt")))[0] : undefined;
    const isTaken = stored !== undefined && certificateFacts(stored).user !== user;
    if (isTaken || users.some((other) => other !== user && clientFolder(directory, other) === folder))
      throw new OperationError(
        "argument",
        `user ${JSON.stringify(user)} would share ${folder} with another certificate`,
      );
  }
}

async function createCas(directory: string): Promise<void> {
  const path = join(directory, "ca");
  if (exists(join(directory, "members")) || exists(join(directory, "clients"))) {
    const advice = "put the folder back, or use another --output-dir for a new cluster";
    throw new OperationError(
      "failed",
      `${path} is missing, and new CAs would not match the existing certificates; ${advice}`,
    );
  }
  const validity = validFor(caValidityMs, Date.now());
  const [peer, client] = [await createCa("litecd peer CA", validity), await createCa("litecd client CA", validity)];
  writeFolder(path, [...pairFiles("peer-ca", peer), ...pairFiles("client-ca", client)]);
}

function readCa(directory: string, side: keyof PerCa<string>): KeyPair {
  const path = join(directory, "ca", `${side}-ca`);
  const pair = {
    cert: decodePem(readInputFile(`${path}.crt`).bytes),
    key: decodePem(readInputFile(`${path}.key`).bytes),
  };
  try {
    const [certificate, key] = [new X509Certificate(pair.cert), createPrivateKey({ key: pair.key, passphrase: "" })];
    const isUsable = certificate.ca && key.asymmetricKeyDetails?.namedCurve === "prime256v1";
    if (isUsable && certificate.checkPrivateKey(key)) return { ...pair, cert: certificate.toString() };
  } catch {
    // A malformed file gets the same error as a wrong one.
  }
  throw new OperationError(
    "input",
    `${path}.crt and ${path}.key are not a CA certificate and its unencrypted P-256 key`,
  );
}

async function ensureFolder(path: string, certificate: string, files: () => Promise<OutputFile[]>): Promise<Folder> {
  const isNew = !exists(path);
  if (isNew) writeFolder(path, await files());
  const { expires } = certificateFacts(certificatesIn(readInputFile(join(path, certificate)))[0]);
  return { path, isNew, expires };
}

async function memberFiles({ name, hosts }: Member, cas: PerCa<KeyPair>, validity: Validity): Promise<OutputFile[]> {
  const issue = (ca: KeyPair, commonName: string | undefined, extra: readonly string[]): Promise<KeyPair> =>
    createPair(ca, {
      ...validity,
      commonName,
      hosts: [...new Set([...hosts, ...extra])],
      usages: ["server", "client"],
    });
  return [
    // etcd's JSON gateway presents the server certificate as a client. A common name would make that certificate a user's credential.
    ...pairFiles("server", await issue(cas.client, undefined, localHosts)),
    // Peers check a connection's source address, which is 127.0.0.1 for every IPv4 loopback destination.
    ...pairFiles("peer", await issue(cas.peer, name, hosts.some(isLoopback) ? localHosts : [])),
    { path: "client-ca.crt", text: cas.client.cert, isPublic: true },
    { path: "peer-ca.crt", text: cas.peer.cert, isPublic: true },
  ];
}

function memberFlags(member: Member, members: readonly Member[], { directory, ports }: Plan): readonly Flag[] {
  const file = (name: string): string => join(memberFolder(directory, member.name), name);
  const [host = ""] = member.hosts;
  // With a DNS name, the address family is unknown. Both servers accept IPv4 and IPv6 connections on 0.0.0.0.
  const listening = { ...member, hosts: [isLoopback(host) ? host : isIPv6(host) ? "::" : "0.0.0.0"] };
  return [
    ["name", member.name],
    ["initial-cluster", members.map((each) => `${each.name}=${advertisedUrl(each, ports.peer)}`).join(",")],
    ["listen-client-urls", advertisedUrl(listening, ports.client)],
    ["advertise-client-urls", advertisedUrl(member, ports.client)],
    ["listen-peer-urls", advertisedUrl(listening, ports.peer)],
    ["initial-advertise-peer-urls", advertisedUrl(member, ports.peer)],
    ["cert-file", file("server.crt")],
    ["key-file", file("server.key")],
    ["trusted-ca-file", file("client-ca.crt")],
    ["client-cert-auth", "true"],
    ["peer-cert-file", file("peer.crt")],
    ["peer-key-file", file("peer.key")],
    ["peer-trusted-ca-file", file("peer-ca.crt")],
    ["peer-client-cert-auth", "true"],
  ];
}

function advertisedUrl({ hosts: [host = ""] }: Member, port: number): string {
  return `https://${isIPv6(host) ? `[${host}]` : host}:${port}`;
}

function isLoopback(host: string): boolean {
  return localHosts.includes(host) || (isIP(host) === 4 && host.startsWith("127."));
}

function pairFiles(name: string, { cert, key }: KeyPair): OutputFile[] {
  return [
    { path: `${name}.key`, text: key },
    { path: `${name}.crt`, text: cert, isPublic: true },
  ];
}

function memberFolder(directory: string, name: string): string {
  return join(directory, "members", name);
}

function clientFolder(directory: string, user: string): string {
  return join(directory, "clients", user === "" ? noCommonName : toFileName(user));
}

function exists(path: string): boolean {
  return existsSync(fileName(path));
}
