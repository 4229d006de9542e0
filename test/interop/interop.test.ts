/**
 * Runs each scenario with etcdctl against litecd, and with litectl against etcd. Both transcripts must equal the reference transcript of
 * etcdctl against etcd.
 */
import { describe, expect, it } from "vitest";
import { etcdIn, litectl, Member, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { type Scenario, scenarios } from "./scenarios.js";
import { type Exchange, etcdctlIn, Session } from "./session.js";

const [etcd, etcdctl] = [etcdIn(realEtcdDirectory), etcdctlIn(realEtcdDirectory)];

/** Runs a scenario on a fresh member and returns its transcript. */
async function runScenario(
  scenario: Scenario,
  { tool, server }: { tool: Program; server: Program },
): Promise<readonly Exchange[]> {
  await using member = await Member.create(server);
  await member.start();
  const session = new Session(tool, { endpoint: member.endpoint, directory: member.directory });
  try {
    await scenario.run(session, member.directory);
    return session.transcript;
  } finally {
    session.close();
  }
}

const referenceTranscripts = new Map<Scenario, Promise<readonly Exchange[]>>();

/** Returns the reference transcript, from etcdctl against etcd. */
function referenceTranscript(scenario: Scenario): Promise<readonly Exchange[]> {
  const transcript = referenceTranscripts.get(scenario) ?? runScenario(scenario, { tool: etcdctl, server: etcd });
  referenceTranscripts.set(scenario, transcript);
  return transcript;
}

/** Removes the output that litectl prints, like etcdctl 3.7, but etcdctl 3.5 does not. */
function asEtcdctl35({ stdout, ...rest }: Exchange): Exchange {
  const older = stdout
    .replace(/("Created":\w+),"CancelReason":""/g, "$1")
    .replace(/(Finished defragmenting etcd member\[.*?\])\. took \S+/g, "$1");
  return { ...rest, stdout: older };
}

const otherPairs = [
  { name: "etcdctl against litecd", tool: etcdctl, server: residentLitecd, as35: (output: Exchange) => output },
  { name: "litectl against etcd", tool: litectl, server: etcd, as35: asEtcdctl35 },
];

describe.each(scenarios)("interop: $name", (scenario) => {
  it("produces the expected output with etcdctl against etcd", async () => {
    const output = (await referenceTranscript(scenario))
      .map(({ stdout, errors }) => [stdout, ...errors].join("\n"))
      .join("");
    for (const text of scenario.expectedOutput) expect(output).toContain(text);
  });

  it.each(otherPairs)("produces the same transcript with $name", async ({ as35, ...pair }) => {
    const output = await runScenario(scenario, pair);
    expect(output.map(as35)).toEqual(await referenceTranscript(scenario));
  });
});
