/**
 * Defines the cases of the conformance suite: each is written once and runs against every chosen target. Cases of one
 * file share a server per target and keep to their own key prefix; a case that needs a store of its own says `fresh`.
 */

import { afterAll, beforeAll, describe, it } from "vitest";
import { isProxied } from "../support/settings.js";
import { type Flags, type Target, type TargetServer, targets } from "../support/targets.js";
import { Context, type Origin } from "./context.js";

export interface CaseOptions {
  /** A server for this case alone, with these flags; a function where they are only known then (free ports). */
  readonly fresh?: true | Flags | (() => Promise<Flags>);
  /** Why the case does not run on a real etcd 3.5 (it would crash, or lacks the feature). */
  readonly oursOnly?: string;
}

type Body = (t: Context) => Promise<void>;

export type DefineCase = (name: string, body: Body, options?: CaseOptions) => void;

/** The servers that cases of this file share, by target and flags. */
const sharedServers = new Map<string, Promise<TargetServer>>();
let caseCount = 0;

async function closeShared(): Promise<void> {
  const servers = [...sharedServers.values()];
  sharedServers.clear();
  for (const server of await Promise.all(servers)) await server.close();
}

function sharedServer(target: Target, flags: Flags): Promise<TargetServer> {
  const key = JSON.stringify([target.name, flags]);
  const server = sharedServers.get(key) ?? target.start(flags);
  sharedServers.set(key, server);
  return server;
}

/** Cases about one area; `flags` are those of the shared server. */
export function conformance(area: string, define: (test: DefineCase) => void, flags: Flags = {}): void {
  afterAll(closeShared);
  for (const target of targets) describe(`${area} [${target.name}]`, () => defineOn(target, define, flags));
}

/** Cases about the pages of a member. A gRPC proxy, etcd's as ours, has none but its own health and metrics: see test/proxy. */
export function memberConformance(area: string, define: (test: DefineCase) => void, flags: Flags = {}): void {
  if (isProxied) it.skip(`${area} (not through a proxy, which has pages of its own)`, () => undefined);
  else conformance(area, define, flags);
}

function defineOn(target: Target, define: (test: DefineCase) => void, flags: Flags): void {
  beforeAll(async () => {
    await sharedServer(target, flags);
  });
  define((name, body, { fresh, oursOnly } = {}) => {
    caseCount += 1;
    const prefix = `case${caseCount}/`;
    if (target.isEtcd35 && oursOnly !== undefined) {
      it.skip(`${name} (not on etcd 3.5: ${oursOnly})`, () => undefined);
      return;
    }
    it(name, async () => {
      if (fresh !== undefined) await onFreshServer(target, { flags: await flagsOf(fresh), prefix, body });
      else await runCase({ target, flags, server: await sharedServer(target, flags), prefix }, body);
    });
  });
}

async function onFreshServer(
  target: Target,
  { flags, prefix, body }: { flags: Flags; prefix: string; body: Body },
): Promise<void> {
  const server = await target.start(flags, true);
  try {
    await runCase({ target, flags, server, prefix }, body);
  } finally {
    await server.close();
  }
}

async function flagsOf(fresh: true | Flags | (() => Promise<Flags>)): Promise<Flags> {
  if (fresh === true) return {};
  return typeof fresh === "function" ? fresh() : fresh;
}

async function runCase(origin: Origin, body: Body): Promise<void> {
  const context = await Context.open(origin);
  try {
    await body(context);
  } finally {
    await context.close();
  }
}
