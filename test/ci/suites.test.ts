/** Checks that the suite definitions omit no test that should also run against etcd. */
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import { expect, it } from "vitest";
import { suites } from "../suites.js";
import { onlyServer } from "../support/settings.js";

const suiteFiles = (suite: string) => suites.find(({ name }) => name === suite)?.files ?? [];

/** Whether the file, or a test module that it imports, depends on the server under test. */
function choosesServer(file: string, seen = new Set(["test/support/settings.ts"])): boolean {
  if (seen.has(file) || !file.startsWith("test/")) return false;
  seen.add(file);
  const text = readFileSync(new URL(`../../${file}`, import.meta.url), "utf8");
  const imported = [...text.matchAll(/^(?:import .*|\}) from "(\.[^"]*)\.js"/gm)].map(([, path]) =>
    posix.join(file, "..", `${path}.ts`),
  );
  return /\b(?:underTest|onlyServer)\b/.test(text) || imported.some((next) => choosesServer(next, seen));
}

it.skipIf(onlyServer !== undefined)("runs the quick tests that are written for both servers against etcd too", () => {
  expect(suiteFiles("quick").filter((file) => choosesServer(file))).toEqual(suiteFiles("quick-on-etcd"));
});
