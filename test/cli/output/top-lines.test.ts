/** Tests how `top` groups keys by prefix and formats a measurement as lines or JSON. */
import { describe, expect, it } from "vitest";
import { mergeClients } from "../../../src/admin/members/cluster-clients.js";
import type { Measurement, MemberLoad } from "../../../src/admin/members/load-sampler.js";
import { reportText } from "../../../src/admin/values/report-json.js";
import { topLevelPrefix } from "../../../src/base/keys/keys.js";
import { measurementLines, measurementReport } from "../../../src/cli/output/top-lines.js";
import { cluster } from "../../admin/health/fake-facts.js";

const unknownLoad = {
  problem: undefined,
  version: undefined,
  appliedIndex: undefined,
  callsPerSecond: undefined,
  readMs: undefined,
  fsyncMs: undefined,
  sizeBytes: undefined,
  inUseBytes: undefined,
  quotaBytes: undefined,
  clientUrls: [],
  peerUrls: [],
};
const leader: MemberLoad = {
  ...unknownLoad,
  id: 2n ** 63n + 1n,
  name: "m1",
  isLearner: false,
  role: "leader",
  callsPerSecond: 1_234.5,
  readMs: 0.84,
  fsyncMs: 12.3,
  sizeBytes: 2_000_000_000n,
  inUseBytes: 900_000_000n,
  quotaBytes: 8_000_000_000n,
};
const silent: MemberLoad = {
  ...unknownLoad,
  id: 0xabcn,
  name: "",
  role: "silent",
  isLearner: false,
  problem: "nobody is there",
};

function measured(change: Partial<Measurement> = {}): Measurement {
  const parts = [
    { prefix: Buffer.from("/registry/pods/"), writes: 150 },
    { prefix: Uint8Array.of(0xff, 0x0a), writes: 3 },
    { prefix: undefined, writes: 1 },
  ];
  const time = new Date("2026-06-01T12:00:00Z");
  const rates = { time, seconds: 2, revision: 77n, revisionsPerSecond: 80.25 };
  const unseen = { clients: mergeClients([]), seesAllClients: false };
  return {
    ...rates,
    ...unseen,
    members: [leader, silent],
    facts: cluster([]),
    parts,
    partsProblem: undefined,
    ...change,
  };
}

describe("the prefix that groups a key", () => {
  it.each([
    ["/registry/pods/default/web", "/registry/pods/"],
    ["config/colour", "config/"],
    ["a/b/c/d", "a/b/"],
    ["/a", "/"],
    ["counter", "counter"],
    ["", ""],
  ])("of %j is %j", (key, part) => {
    expect(topLevelPrefix(key)).toBe(part);
  });
});

describe("a measurement", () => {
  it("has one line per member and one per prefix", () => {
    expect(measurementLines(measured(), 9)).toEqual([
      "12:00:00  2 members, leader m1, revision 77, 80 revisions/s",
      "",
      "MEMBER  ROLE    CALLS/S    READ  FSYNC    SIZE  IN USE   QUOTA",
      "m1      leader     1235  0.8 ms  12 ms  2.0 GB  900 MB  8.0 GB",
      "abc     silent        -       -      -       -       -       -",
      "abc: nobody is there",
      "",
      "WRITES/S  KEYS",
      "      75  /registry/pods/",
      "     1.5  \\xff\\x0a",
      "     0.5  (others)",
    ]);
  });

  it("shows at most the requested number of prefixes, or explains why there are none", () => {
    expect(measurementLines(measured(), 1).at(-1)).toBe("      75  /registry/pods/");
    expect(measurementLines(measured({ parts: [] }), 9).at(-1)).toBe("No keys were written.");
    const denied = measured({ parts: [], partsProblem: "etcdserver: permission denied" });
    expect(measurementLines(denied, 9).at(-1)).toBe("Cannot count writes per prefix: etcdserver: permission denied");
  });

  it("is printed as JSON with exact integers and without unknown values", () => {
    expect(reportText(measurementReport(measured()).data)).toBe(
      '{"time":"2026-06-01T12:00:00.000Z","seconds":2,"revision":77,"revisions_per_second":80.25,"members":[' +
        '{"id":"9223372036854775809","name":"m1","role":"leader","calls_per_second":1234.5,"read_ms":0.84,"fsync_ms":12.3,' +
        '"size_bytes":2000000000,"in_use_bytes":900000000,"quota_bytes":8000000000},' +
        '{"id":"2748","name":"","role":"silent","error":"nobody is there"}],"keys":[' +
        '{"prefix":"/registry/pods/","writes_per_second":75},{"prefix_base64":"/wo=","writes_per_second":1.5},' +
        '{"writes_per_second":0.5}]}',
    );
  });

  it("keeps an fsync time of less than a microsecond in JSON", () => {
    const { data } = measurementReport(measured({ members: [{ ...leader, fsyncMs: 0.000_449_621 }] }));
    expect(JSON.parse(reportText(data)).members[0].fsync_ms).toBe(0.000_45);
  });
});
