/**
 * Plans the restore of a Kubernetes namespace: finds its objects in an earlier state, checks that they fit into the cluster, and orders
 * them. Only missing objects are restored, so that an interrupted restore can be repeated after the controllers have changed its objects.
 */
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { goQuote } from "../../base/go/go-formats.js";
import { type KeyText, keyBytes, keyText } from "../../base/keys/keys.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { bytes, type CallOptions, type EtcdClient, type KeyRange, type KeyValue } from "../../client/index.js";
import { ignoreError } from "../ignore-error.js";
import type { KeyChange } from "../keys/compare-and-swap.js";
import { listKeys } from "../keys/revert.js";
import { OperationError } from "../operation-error.js";
import { decodeObject, textAt, valuesAt } from "./objects.js";
import type { JsonObject } from "./protobuf.js";

export interface NamespaceScope {
  /** The API server's `--etcd-prefix`, ending in a slash. */
  readonly root: KeyText;
  readonly name: string;
  /** The client that has the earlier state, and its revision. */
  readonly source: EtcdClient;
  readonly revision: bigint;
  readonly cluster: EtcdClient;
  readonly options: CallOptions;
}

export interface PlannedObject extends KeyChange {
  /** The part of the key between the root and the namespace, such as `pods`, `services/specs` or `example.com/widgets`. */
  readonly resource: string;
  /** The kind, or the resource if the value is encrypted. */
  readonly kind: string;
  /** "expires": the key has a lease, as events do. */
  readonly action: "restore" | "exists" | "expires";
  readonly object: JsonObject | undefined;
}

export interface NamespacePlan {
  readonly objects: readonly PlannedObject[];
  /** The objects to restore, in order. The controllers must have seen each stage before the next is written. */
  readonly stages: readonly (readonly PlannedObject[])[];
  /** What Kubernetes will not bring back. */
  readonly notes: readonly string[];
}

/** The objects are held in memory, decoded, because they must be checked and sorted before the first write. */
const heldBytesMax = 128 * 2 ** 20;

function refusal(problem: string, advice = "to restore the keys without any checks, use --pattern"): OperationError {
  return new OperationError("failed", `${problem}: ${advice}`);
}

/** Throws OperationError if the namespace cannot be restored from this point. */
export async function planNamespace(scope: NamespaceScope): Promise<NamespacePlan> {
  await checkNamespace(scope);
  const objects = await readObjects(scope);
  await checkServices(scope, objects);
  const restored = objects.filter(({ action }) => action === "restore");
  return { objects, stages: inStages(restored), notes: await describeLimits(scope, restored) };
}

async function checkNamespace({ root, name, source, revision, cluster, options }: NamespaceScope): Promise<void> {
  const key = keyBytes(`${root}namespaces/${name}`);
  const read = (at: bigint) => source.as(bytes).get(key, { ...options, revision: at });
  const isTerminating = (pair: KeyValue<Uint8Array> | undefined): boolean => {
    const object = pair && decodeObject(pair.value);
    if (pair && !object) throw refusal(`${goQuote(key)} is encrypted or is no Kubernetes object`);
    return isDeleting(object);
  };
  let [version, last] = [await read(revision), revision];
  const absent = `${goQuote(key)} does not exist at revision ${revision}`;
  if (version === undefined) throw refusal(absent, "check the name, or choose a point before its deletion");
  while (version !== undefined && isTerminating(version))
    version = await ignoreError(read((last = version.modRevision - 1n)), "Compacted");
  const advice = version ? `use --to ${last}, the last revision before its deletion` : "choose an earlier point";
  const effect = "so Kubernetes would delete what is restored";
  if (last < revision)
    throw refusal(`namespace ${name} is already terminating at revision ${revision}, ${effect}`, advice);
  if (isTerminating(await cluster.as(bytes).get(key, options)))
    throw refusal(`namespace ${name} is still terminating, ${effect}`, "wait until it is gone");
}

/** Captures the resource and the namespace of a key after the root. Only the name of an API group has a dot. */
const namespacedKey = /^((?:services|[^/]*\.[^/]*)\/[^/]+|(?!services\/)[^/.]+)\/([^/]+)\/[^/]+$/;

async function readObjects(scope: NamespaceScope): Promise<readonly PlannedObject[]> {
  const { root, name, revision, options } = scope;
  const [source, cluster, past] = [scope.source.as(bytes), scope.cluster.as(bytes), { ...options, revision }];
  const ranges = new Map<string, KeyRange>([["namespaces", keyBytes(`${root}namespaces/${name}`)]]);
  for await (const kv of source.scan({ prefix: keyBytes(root) }, { ...past, keysOnly: true })) {
    const [, resource = "", namespace] = namespacedKey.exec(keyText(kv.keyBytes).slice(root.length)) ?? [];
    if (namespace === name) ranges.set(resource, { prefix: keyBytes(`${root}${resource}/${name}/`) });
  }
  const objects: PlannedObject[] = [];
  let heldBytes = 0;
  for (const [resource, range] of ranges) {
    const existing = new Set<KeyText>();
    for await (const kv of cluster.scan(range, { ...options, keysOnly: true })) existing.add(keyText(kv.keyBytes));
    for await (const { keyBytes: key, value, lease } of source.scan(range, past)) {
      if ((heldBytes += value.length) > heldBytesMax) throw refusal(`namespace ${name} has more than 128 MiB`);
      const object = decodeObject(value);
      const action = existing.has(keyText(key)) ? "exists" : lease === undefined ? "restore" : "expires";
      const kind = textAt(object, "kind") || resource;
      objects.push({ key, before: undefined, after: value, resource, kind, action, object });
    }
  }
  return objects;
}

/** Returns the addresses and node ports of a Service. */
function claims(key: Uint8Array, service: JsonObject | undefined): readonly string[] {
  if (service === undefined) throw refusal(`the addresses of ${goQuote(key)} are encrypted, and cannot be checked`);
  const at = (...paths: string[]) => paths.flatMap((path) => valuesAt(service, path) as readonly (string | number)[]);
  const addresses = at("spec.clusterIP", "spec.clusterIPs").filter((address) => address !== "None");
  const ports = at("spec.ports.nodePort", "spec.healthCheckNodePort");
  return [...addresses.map((one) => `address ${one}`), ...ports.map((one) => `node port ${one}`)];
}

/** Throws OperationError if another Service of the cluster has an address or a node port of a Service that is restored. */
export async function checkServices(scope: NamespaceScope, objects: readonly PlannedObject[]): Promise<void> {
  const services = objects.filter(({ resource, action }) => resource === "services/specs" && action === "restore");
  const wanted = new Map(services.flatMap((one) => claims(one.key, one.object).map((claim) => [claim, one])));
  if (wanted.size === 0) return;
  const [conflicts, prefix] = [new Set<string>(), keyBytes(`${scope.root}services/specs/`)];
  for await (const { keyBytes: key, value } of scope.cluster.as(bytes).scan({ prefix }, scope.options)) {
    const other = decodeObject(value);
    for (const claim of claims(key, other)) {
      const own = wanted.get(claim);
      if (own !== undefined && Buffer.compare(own.key, key) !== 0)
        conflicts.add(`the ${claim} of Service ${nameOf(own.object)} now belongs to Service ${nameOf(other)}`);
    }
  }
  const advice = "delete the other Service, and create it again after the restore";
  if (conflicts.size > 0) throw refusal([...conflicts].join("; "), advice);
}

function nameOf(object: JsonObject | undefined): string {
  return goQuote(`${textAt(object, "metadata.namespace")}/${textAt(object, "metadata.name")}`);
}

/**
 * Controllers delete a token's Secret without its ServiceAccount, and Endpoints without their Service. The Namespace comes last, because
 * until it exists, the API server lets no controller create or update anything in it, such as a replacement for a missing Pod.
 */
const resourceRanks = new Map(Object.entries({ serviceaccounts: -1, "services/endpoints": 1, namespaces: 2 ** 30 }));

/** Returns an object's owners, with undefined for each that is not among `objects`. An encrypted owner is recognized by its key. */
function ownerFinder(objects: readonly PlannedObject[]): (of: PlannedObject) => readonly (PlannedObject | undefined)[] {
  const encryptedId = ({ resource, key }: PlannedObject): string => `${resource}/${keyText(key).split("/").at(-1)}`;
  const byId = new Map(objects.map((one) => [textAt(one.object, "metadata.uid") || encryptedId(one), one]));
  return ({ object }) =>
    valuesAt(object, "metadata.ownerReferences").map(
      (owner) =>
        byId.get(textAt(owner, "uid")) ?? byId.get(`${textAt(owner, "kind").toLowerCase()}s/${textAt(owner, "name")}`),
    );
}

/**
 * Puts each object in a later stage than its owners. One transaction is not enough: if the garbage collector sees a Pod before its
 * ReplicaSet, it examines that ReplicaSet, remembers that the Deployment with this UID was deleted, and deletes the ReplicaSet again.
 */
function inStages(objects: readonly PlannedObject[]): NamespacePlan["stages"] {
  const [findOwners, ranks] = [ownerFinder(objects), new Map<PlannedObject, number>()];
  const rank = (planned: PlannedObject): number => {
    const known = ranks.get(planned);
    if (known !== undefined) return known;
    // An encrypted object may have any owner.
    const own = resourceRanks.get(planned.resource) ?? (planned.object === undefined ? 2 ** 20 : 0);
    ranks.set(planned, own); // ends a cycle of owners
    ranks.set(planned, Math.max(own, ...findOwners(planned).map((owner) => (owner ? rank(owner) + 1 : own))));
    return rank(planned);
  };
  const sorted = objects.toSorted((one, other) => rank(one) - rank(other));
  if (!objects.some((one) => findOwners(one).some((owner) => owner !== undefined))) return [sorted];
  return [...new Set(sorted.map(rank))].map((stage) => sorted.filter((one) => rank(one) === stage));
}

/** Throws OperationError if restored objects are gone, other than those that the notes have announced. */
export async function checkSurvival(scope: NamespaceScope, restored: readonly PlannedObject[]): Promise<void> {
  const findOwners = ownerFinder(restored);
  const lasting = restored.filter((one) => !findOwners(one).includes(undefined) && !isDeleting(one.object));
  const exists = await mapConcurrently(lasting, ({ key }) => scope.cluster.count(key, scope.options));
  const lost = lasting.filter((_, at) => exists[at] === 0);
  const advice =
    "restart kube-controller-manager, whose garbage collector remembers deleted owners, and repeat the command";
  if (lost.length > 0) throw refusal(`Kubernetes has deleted ${listKeys(lost)} again`, advice);
}

function isDeleting(object: JsonObject | undefined): boolean {
  return textAt(object, "metadata.deletionTimestamp") !== "";
}

async function describeLimits(scope: NamespaceScope, restored: readonly PlannedObject[]): Promise<readonly string[]> {
  const current = (path: string) => scope.cluster.as(bytes).get(keyBytes(scope.root + path), scope.options);
  const notes = new Set<string>();
  const findOwners = ownerFinder(restored);
  for (const resource of new Set(restored.map((planned) => planned.resource).filter((name) => /\..*\//.test(name)))) {
    const name = resource.split("/").toReversed().join(".");
    if ((await current(`apiextensions.k8s.io/customresourcedefinitions/${name}`)) === undefined)
      notes.add(`The CustomResourceDefinition ${goQuote(name)} no longer exists. Install it to see its objects.`);
  }
  for (const planned of restored) {
    const [{ kind, object }, owners] = [planned, findOwners(planned)];
    const name = `${kind} ${nameOf(object)}`;
    const volume = kind === "PersistentVolumeClaim" ? textAt(object, "spec.volumeName") : "";
    const found = volume === "" ? undefined : await current(`persistentvolumes/${volume}`);
    const claimant = textAt(found && decodeObject(found.value), "spec.claimRef.uid");
    if (volume !== "" && claimant !== textAt(object, "metadata.uid"))
      notes.add(`${name} has lost its PersistentVolume ${goQuote(volume)}. Its data does not come back.`);
    if (isDeleting(object)) notes.add(`${name} was being deleted, and will go again.`);
    for (const owner of valuesAt(object, "metadata.ownerReferences").filter((_, at) => !owners[at])) {
      const ownerName = goQuote(`${textAt(owner, "kind")}/${textAt(owner, "name")}`);
      notes.add(`Objects that belong to ${ownerName} are deleted again unless that owner still exists with its UID.`);
    }
    if (textAt(object, "spec.type") === "LoadBalancer") notes.add(`${name} may get another external address.`);
    if (kind === "Service" && valuesAt(object, "spec.ports.nodePort").length > 0)
      notes.add("For up to three minutes, the API server can assign the restored node ports to new Services.");
    if (kind === "Pod") notes.add("Containers start afresh, with new Pod addresses and empty emptyDir volumes.");
  }
  const encrypted = restored.filter(({ object }) => object === undefined).length;
  if (encrypted > 0)
    notes.add(`${formatCount(encrypted, "encrypted object")} can be read only if the API server still has the key.`);
  return [...notes, "Cluster-wide objects, such as PersistentVolumes and ClusterRoleBindings, are not restored."];
}
