/** Runs cluster tests against each server under test: litecd and a real etcd. */
import { describe } from "vitest";
import { etcdIn, litecd, type Program } from "./member.js";
import { realEtcdDirectory } from "./real-etcd.js";
import { underTest } from "./settings.js";

export interface ClusterTarget {
  readonly name: "litecd" | "etcd";
  readonly program: Program;
  /** Whether this is a real etcd 3.5, which differs in some details from the 3.7 behaviour that litecd implements. */
  readonly isEtcd35: boolean;
  /** Flags that affect only speed. */
  readonly flags: readonly string[];
}

const flags = ["--unsafe-no-fsync"];
const ours: ClusterTarget = { name: "litecd", program: litecd, isEtcd35: false, flags };
const theirs: ClusterTarget = { name: "etcd", program: etcdIn(realEtcdDirectory), isEtcd35: true, flags };

/** Defines a block of tests for each server under test. */
export function onClusterTargets(area: string, define: (target: ClusterTarget) => void): void {
  for (const target of underTest([ours, theirs])) describe(`${area} [${target.name}]`, () => define(target));
}

/** Defines a block of tests for litecd only. */
export function onLitecdCluster(area: string, define: (target: ClusterTarget) => void): void {
  describe(area, () => define(ours));
}
