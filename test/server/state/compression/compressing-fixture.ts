/** A state whose log has compressed values, and the maintenance that changes the form of stored values. */
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import type { Entry } from "../../../../src/server/raft/types.js";
import { nextStateFile } from "../../../../src/server/sqlite/data-directory-files.js";
import { encodeCommand } from "../../../../src/server/state/command-codec.js";
import { receiveStateFile } from "../../../../src/server/state/file/inspect-state-file.js";
import type { StateOptions } from "../../../../src/server/state/file/open-state.js";
import { plainPair } from "../../../../src/server/state/kv/key-value-codec.js";
import type { CommandBody } from "../../../../src/server/state/types.js";
import { compressedValues, compressible } from "../../../support/compressible.js";
import { bytes, memberId, StateFixture, text } from "../state-fixture.js";

export const versions = { plain: "3.8.0", compressing: "3.9.0" } as const;

export class CompressingFixture extends StateFixture {
  compresses = true;

  override entry(body: CommandBody, offset = 1): Entry {
    const entry = super.entry(body, offset);
    const request = { origin: memberId, boot: 1, sequence: entry.index };
    return this.compresses
      ? { ...entry, data: encodeCommand(request, body, undefined, compressedValues(body)) }
      : entry;
  }

  setVersion(version: string): void {
    this.ok({ $case: "clusterVersionSet", value: { version } });
  }

  defragment(): void {
    const file = nextStateFile(this.state.file);
    this.state.exportTo(join(this.dir, file));
    this.state.switchFile(file, () => undefined);
  }

  /** Commits, and checks the count of saved bytes and the column `size` against the inflated rows. Returns the count. */
  verifiedSavings(): number {
    this.state.commit();
    let savedBytes = 0;
    for (const [kv, size] of this.rows("SELECT kv, size FROM rev") as [Buffer, number | null][]) {
      const plain = plainPair(kv);
      expect(size).toBe(plain === kv ? null : plain.length);
      savedBytes += plain.length - kv.length;
    }
    expect(this.reader.savedBytes()).toBe(savedBytes);
    return savedBytes;
  }

  expectConsistent(): void {
    const path = join(this.dir, "checked.db");
    this.state.exportTo(path);
    expect(receiveStateFile(path)).toMatchObject({ kind: "intact" });
  }
}

/** Opens a state that is closed after the test. */
export function openCompressing(options: Partial<StateOptions> = {}, crashed?: StateFixture): CompressingFixture {
  const fixture = new CompressingFixture(options, crashed);
  onTestFinished(() => fixture.close());
  return fixture;
}

/** Copies a request from command-arbitraries.ts. Its values that start with "1", in puts and in compares, become compressible. */
export function withLargeValues<T>(request: T): T {
  const convert = (item: unknown, name = ""): unknown => {
    if (item instanceof Uint8Array)
      return name === "value" && item[0] === 0x31 ? bytes(compressible(text(item))) : item;
    if (Array.isArray(item)) return item.map((one) => convert(one));
    if (typeof item !== "object" || item === null) return item;
    return Object.fromEntries(Object.entries(item).map(([key, value]) => [key, convert(value, key)]));
  };
  return convert(request) as T;
}
