/**
 * Conformance test harness. Each test is written once and runs against every selected target. The tests of a file share one server per
 * target and use separate key prefixes. A test that needs its own store sets `fresh`.
 */

import { afterAll, beforeAll, describe, it } from "vitest";
import { isProxied } from "../support/settings.js";
import { type Flags, type Target, type TargetServer, targets } from "../support/targets.js";
import { Context, type ContextOptions } from "./context.js";

export interface CaseOptions {
  /** Runs the test on its own server with these flags. Pass a function for flags that are only known at run time, such as free ports. */
  readonly fresh?: true | Flags | (() => Promise<Flags>);
  /** Skips the test on etcd 3.5 for this reason, such as a crash or a missing feature. */
  readonly oursOnly?: string;
}

type Body = (t: Context) => Promise<void>;

export type DefineCase = (name: string, body: Body, options?: CaseOptions) => void;

/** Servers shared by the tests of the current file, keyed by target and flags. */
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

/** Defines a group of tests for every target. `flags` configure the shared server. */
export function conformance(area: string, define: (test: DefineCase) => void, flags: Flags = {}): void {
  afterAll(closeShared);
  for (const target of targets) describe(`${area} [${target.name}]`, () => defineOn(target, define, flags));
}

/**
 * Like `conformance`, for a member's HTTP endpoints. Skipped behind a gRPC proxy, which, like etcd's, serves only its own health and
 * metrics (see test/proxy).
 */
export function memberConformance(area: string, define: (test: DefineCase) => void, flags: Flags = {}): void {
  if (isProxied) it.skip(`${area} (skipped behind a proxy, which has its own HTTP endpoints)`, () => undefined);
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
      if (fresh !== undefined) await onFreshServer(target, { flags: await resolveFlags(fresh), prefix, body });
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

async function resolveFlags(fresh: true | Flags | (() => Promise<Flags>)): Promise<Flags> {
  if (fresh === true) return {};
  return typeof fresh === "function" ? fresh() : fresh;
}

async function runCase(options: ContextOptions, body: Body): Promise<void> {
  const context = await Context.open(options);
  try {
    await body(context);
  } finally {
    await context.close();
  }
}
