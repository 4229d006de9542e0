/**
 * The scenario lists. Every recorded scenario either passes unchanged and is listed in scenarios.json, or has a known difference in
 * differences.ts. A scenario leaves scenarios.json only if litectl differs on purpose.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { differences } from "./differences.js";

/** The server that litectl runs against in a replay. */
export type ServerKind = "etcd" | "litecd";

/** Scenarios that pass as recorded, by server. */
type PassingScenarios = Readonly<Record<ServerKind, readonly string[]>>;

const file = fileURLToPath(new URL("scenarios.json", import.meta.url));
const passing = JSON.parse(readFileSync(file, "utf8")) as PassingScenarios;

/** Scenarios that must pass as they were recorded. */
export function passAsRecorded(serverKind: ServerKind): readonly string[] {
  return passing[serverKind];
}

/** Scenarios that must pass with a few texts replaced. */
export function passAmended(serverKind: ServerKind): readonly string[] {
  return Object.entries(differences[serverKind])
    .filter(([, { replacements }]) => replacements !== undefined)
    .map(([name]) => name);
}

/** All scenarios that must pass, as recorded or with texts replaced. */
export function mustPass(serverKind: ServerKind): readonly string[] {
  return [...passAsRecorded(serverKind), ...passAmended(serverKind)];
}

/** Returns one line per error in the lists. Every scenario must be recorded and appear in exactly one list. */
export function findListErrors(
  recorded: readonly string[],
  pass: readonly string[],
  differ: readonly string[],
): string[] {
  return [
    ...recorded.filter((name) => !pass.includes(name) && !differ.includes(name)).map((name) => `${name}: not listed`),
    ...pass
      .filter((name) => differ.includes(name))
      .map((name) => `${name}: listed both as passing and as a difference`),
    ...[...pass, ...differ].filter((name) => !recorded.includes(name)).map((name) => `${name}: never recorded`),
    ...pass.filter((name, at) => pass.indexOf(name) !== at).map((name) => `${name}: listed twice`),
  ];
}

/** Adds scenarios to scenarios.json. Entries can only be removed by hand. */
export function addPassing(serverKind: ServerKind, names: readonly string[]): void {
  const current = JSON.parse(readFileSync(file, "utf8")) as PassingScenarios;
  const pass = { ...current, [serverKind]: [...new Set([...current[serverKind], ...names])].toSorted() };
  writeFileSync(file, `${JSON.stringify(pass, undefined, 2)}\n`);
}
