/** Every public name of the package has a doc comment that editors show on hover. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { declaredEntries, type Hover, hovers } from "./doc-comments.js";

const root = fileURLToPath(new URL("../..", import.meta.url));

function undocumented(found: readonly Hover[]): string[] {
  return found.filter(({ docComment }) => docComment === "").map(({ name, location }) => `${name} (${location})`);
}

/** Returns the hovers of a declaration file with this text, which may import `./proto/made.js`. */
function hoversIn(text: string, generated = ""): readonly Hover[] {
  const directory = mkdtempSync(join(tmpdir(), "litecd-hover-"));
  try {
    const file = join(directory, "index.d.ts");
    writeFileSync(file, text);
    mkdirSync(join(directory, "proto"));
    writeFileSync(join(directory, "proto/made.d.ts"), generated);
    return hovers([file], directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

describe("the package's declarations", () => {
  const found = hovers(declaredEntries(root), join(root, "dist"));

  it("have a doc comment for every public name", () => {
    expect(undocumented(found)).toEqual([]);
  });

  it("are traversed completely", () => {
    const names = new Set(found.map(({ name }) => name));
    // A method, a nested option, a return type and a class property, followed by a name from each entry point.
    for (const name of [
      "Kv.put",
      "ClientOptions.keepAlive.timeMs",
      "EtcdErrorFacts.outcome",
      "LeaseLostError.reason",
    ]) {
      expect(names).toContain(name);
    }
    for (const name of [
      "Cache.peek",
      "stm",
      "mirror",
      "register",
      "instrument",
      "TestServer.reset",
      "RunningServer.close",
    ]) {
      expect(names).toContain(name);
    }
  });
});

describe("a declaration", () => {
  it("without a doc comment is detected at any depth", () => {
    const found = hoversIn(`
      /** A. */
      export interface A extends Inner {
        /** Told. */
        told(): void;
        plain(given: { deep: number }): Far;
      }
      interface Inner { inherited: string; readonly kind: "a" }
      type Far = { far: string };
      /** Once. */
      export declare function twice(one: string): void;
      export declare function twice(one: number): void;
      export declare class C { private hidden: string; open: string }
    `);
    expect(undocumented(found).map((text) => text.replace(/ .*/, ""))).toEqual([
      "twice",
      "Inner",
      "Inner.inherited",
      "A.plain",
      "A.plain.deep",
      "Far",
      "Far.far",
      "C",
      "C.open",
    ]);
  });

  it("without a doc comment is detected if it is inherited from generated code", () => {
    const found = hoversIn(
      `
        import type { Messages } from "./proto/made.js";
        /** B. */
        export interface B extends Readonly<Messages> {}
        type Readonly<T> = { readonly [Name in keyof T]: T[Name] };
      `,
      "export interface Messages { a: string }",
    );
    expect(undocumented(found).map((text) => text.replace(/ .*/, ""))).toContain("B.a");
  });
});
