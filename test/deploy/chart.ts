/** Renders the Helm chart, and reads the commands of its guides. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { IStatefulSet } from "kubernetes-models/apps/v1";
import { expect } from "vitest";
import { parseAllDocuments } from "yaml";
import { isInPath } from "../support/programs.js";

/** Debian has no Helm package, so CI installs it only if micromamba is available. */
export const hasHelm: boolean = isInPath("helm");
export const chart: string = fileURLToPath(new URL("../../deploy/helm/litecd", import.meta.url));

export interface Rendered {
  readonly kind: string;
  readonly metadata: { readonly name: string; readonly labels: Readonly<Record<string, string>> };
  readonly spec?: unknown;
  readonly data?: Readonly<Record<string, string>>;
}

/** Returns the objects of a release of this chart or a parent in the namespace "shop". Throws with Helm's message if the values are refused. */
export function render(values: object = {}, release = "store", directory = chart): Rendered[] {
  const input = JSON.stringify({ image: { repository: "example.org/litecd" }, ...values });
  const args = ["template", release, directory, "--namespace=shop", "--values=-"];
  const text = execFileSync("helm", args, { input, encoding: "utf8", stdio: "pipe" });
  return parseAllDocuments(text)
    .map((document) => document.toJS() as Rendered)
    .filter(Boolean);
}

export function findStatefulSet(objects: readonly Rendered[]): NonNullable<IStatefulSet["spec"]> {
  return objects.find(({ kind }) => kind === "StatefulSet")?.spec as NonNullable<IStatefulSet["spec"]>;
}

/** Returns the code blocks of a guide's section. */
export function blocks(guide: string, heading: string, language: string): string[] {
  const text = readFileSync(new URL(`../../docs/guides/${guide}.md`, import.meta.url), "utf8");
  const section = text.split(/^#+ /m).find((part) => part.startsWith(`${heading}\n`)) ?? "";
  const found = [...section.matchAll(new RegExp(`^( *)\`\`\`${language}\n(.*?)^ *\`\`\``, "gms"))];
  expect(found, heading).not.toEqual([]);
  return found.map(([, indent, code = ""]) => code.replaceAll(new RegExp(`^${indent}`, "gm"), ""));
}
