/** End-to-end tests of applying commands: their changes and results, and that a failed command changes nothing. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { failure, op, put, StateFixture, text } from "./state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => {
  fixture.close();
});

describe("applying", () => {
  it("starts at revision 1 and gives the first write revision 2", () => {
    expect(fixture.reader.revision()).toBe(1);
    expect(fixture.put("a", "1")).toBe(2);
    expect(fixture.list("a")).toEqual(["a=1"]);
  });

  it("advances the index for a leader's no-op entry", () => {
    const [applied] = fixture.state.apply([{ index: 2, term: 3, kind: "noop", data: new Uint8Array(0) }]);
    expect(applied).toMatchObject({ index: 2, term: 3, request: undefined, changes: undefined });
    expect(fixture.reader.appliedIndex()).toBe(2);
    expect(fixture.reader.appliedTerm()).toBe(3);
  });

  it("advances the index for a failed command", () => {
    const applied = fixture.apply({ $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } });
    expect(failure(applied)).toBe(status.LeaseNotFound.message);
    expect(fixture.reader.appliedIndex()).toBe(2);
  });

  it("preserves applied entries across a restart", () => {
    fixture.put("a", "1");
    fixture.put("b", "2");
    fixture.reopen();
    expect(fixture.reader.revision()).toBe(3);
    expect(fixture.reader.appliedIndex()).toBe(3);
    expect(fixture.list("a", "c")).toEqual(["a=1", "b=2"]);
  });

  it("refuses an entry that does not follow the last one", () => {
    const entry = fixture.entry({ $case: "put", value: put("a", "1") }, 2);
    expect(() => fixture.state.apply([entry])).toThrow("must be applied in log order");
  });

  it("gives all changes of a transaction one revision", () => {
    const applied = fixture.txn({ success: [op.range("a"), op.put("a", "1"), op.put("b", "2"), op.range("a", "c")] });
    expect(applied.result.revision).toBe(2);
    expect(Array.from(applied.changes?.changes ?? [], ({ kv }) => text(kv.key))).toEqual(["a", "b"]);
  });
});
