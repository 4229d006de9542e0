/** The `doctor` checks that name a client. */
import { expect, it } from "vitest";
import type { DeepPartial } from "../../../proto/gen/etcd/rpc.js";
import { ClientLoadResponse, type ClientUsage } from "../../../proto/gen/litecd/clients.js";
import { clientChecks } from "../../../src/admin/health/client-checks.js";
import { diagnose } from "../../../src/admin/health/diagnosis.js";
import { type Facts, known, type MemberFacts, unknown } from "../../../src/admin/health/types.js";
import { clientsNotCounted } from "../../../src/admin/members/cluster-clients.js";
import { cluster, member, metrics } from "./fake-facts.js";

function using(client: DeepPartial<ClientUsage>, more: DeepPartial<ClientLoadResponse> = {}): Partial<MemberFacts> {
  const clients = [{ user: "ada\n", address: "10.0.0.1", ...client }];
  return { clients: known(ClientLoadResponse.fromPartial({ clients, ...more })) };
}

const ada = 'User "ada\\n" at 10.0.0.1';
const prefixes = [{ prefix: Buffer.from("big/"), user: "ada\n", address: "10.0.0.1", costMs: 200 }];

const cases: [string, Partial<MemberFacts>[], string[], Partial<Facts>?][] = [
  [
    "most of a high load",
    [using({ recent: { costMs: 400 } }, { costMs: 500, prefixes })],
    [`client-dominates: ${ada} causes 80% of the load on m1, mostly under the prefix "big/"`],
  ],
  [
    "most of a high load, little of it under its busiest prefix",
    [using({ recent: { costMs: 450 } }, { costMs: 500, prefixes })],
    [`client-dominates: ${ada} causes 90% of the load on m1`],
  ],
  ["all of a low load", [using({ recent: { costMs: 100 } }, { costMs: 100 })], []],
  ["a third of a high load", [using({ recent: { costMs: 300 } }, { costMs: 900 })], []],
  [
    "watches that grow on one of two members",
    [using({ watches: 900, watchPeakSeconds: 9000 }), using({ watches: 100, watchPeakSeconds: 5 })],
    [`watch-leak: ${ada} holds 1000 watches, a number that last grew 5 s ago`],
  ],
  ["many watches that do not grow", [using({ watches: 5000, watchPeakSeconds: 301 }), using({})], []],
  [
    "many leases that grow",
    [using({ leases: 1000 })],
    [`lease-leak: ${ada} holds 1000 leases, a number that last grew 0 s ago`],
  ],
  ["a few leases that grow", [using({ leases: 999 })], []],
  [
    "a guard",
    [],
    ["guard-runs: The guard of a live move keeps the old cluster's leases alive here, including 2a"],
    { guardedLeases: [42n] },
  ],
  [
    "refused calls",
    [using({ recent: { refused: 1 }, total: { refused: 7 } })],
    [`client-limited: ${ada} is at a limit: 0 delayed and 7 refused so far`],
  ],
  [
    "delayed calls that time out",
    [using({ recent: { delayed: 1, errors: 1 }, total: { delayed: 3 } })],
    [`client-limited: ${ada} is at a limit: 3 delayed and 0 refused so far`],
  ],
  ["delayed calls that succeed", [using({ recent: { delayed: 1 } })], []],
  ["calls that a limit only reports", [using({ recent: { refused: 1 } }, { reportOnly: true })], []],
  [
    "a failing access log",
    [{ metrics: metrics("litecd_access_log_failing 1") }],
    ["access-log-fails: m1 cannot write its access log"],
  ],
];

it("has a case for each check", () => {
  const tested = cases.flatMap(([, , findings]) => findings.map((finding) => finding.split(":")[0]));
  expect([...new Set(tested)]).toEqual(clientChecks.map(({ name }) => name));
});

it.each(cases)("reports %s correctly", (_, changes, expected, facts = {}) => {
  const { findings } = diagnose(
    cluster(
      [1, 2, 3].map((number) => member(number, changes[number - 1])),
      facts,
    ),
  );
  expect(findings.map(({ name, what }) => `${name}: ${what}`)).toEqual(expected);
});

const skipped = (why: string) =>
  diagnose(cluster([member(1, { clients: unknown(why) })])).unseen.filter((one) => one.why === why);

it("lists the checks as skipped for a user without permission, but not for a server without the feature", () => {
  expect([skipped("no permission").length, skipped(clientsNotCounted).length]).toEqual([4, 0]);
});

it.each([
  [{ calls: 100, errors: 90 }, "stale password"],
  [{ calls: 100, connects: 100 }, "reuse its connection"],
  [{ calls: 24, connects: 8 }, "--max-client-read-rate"],
  [{ calls: 100 }, "--max-client-read-rate"],
])("advises on a load of %j", (recent, advice) => {
  const change = using({ user: "", connections: 20, recent: { ...recent, costMs: 500 } }, { costMs: 500 });
  expect(diagnose(cluster([member(1, change)])).findings).toMatchObject([{ help: expect.stringContaining(advice) }]);
});
