/**
 * Runs each scenario with etcdctl against litecd, and with litectl against etcd. Both transcripts must equal the reference transcript of
 * etcdctl against etcd.
 */
import { describe, expect, it } from "vitest";
import { etcdIn, litectl, Member, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { type Exchange, etcdctlIn, Session } from "./session.js";
import { type Story, stories } from "./stories.js";

const [etcd, etcdctl] = [etcdIn(realEtcdDirectory), etcdctlIn(realEtcdDirectory)];

/** Runs a scenario on a fresh member and returns its transcript. */
async function play(story: Story, { tool, server }: { tool: Program; server: Program }): Promise<readonly Exchange[]> {
  await using member = await Member.create(server);
  await member.start();
  const session = new Session(tool, { endpoint: member.endpoint, directory: member.directory });
  try {
    await story.play(session, member.directory);
    return session.transcript;
  } finally {
    session.close();
  }
}

const originals = new Map<Story, Promise<readonly Exchange[]>>();

/** Returns the reference transcript, from etcdctl against etcd. */
function original(story: Story): Promise<readonly Exchange[]> {
  const played = originals.get(story) ?? play(story, { tool: etcdctl, server: etcd });
  originals.set(story, played);
  return played;
}

/** Removes the output that litectl prints, like etcdctl 3.7, but etcdctl 3.5 does not. */
function asEtcdctl35({ stdout, ...rest }: Exchange): Exchange {
  const older = stdout
    .replace(/("Created":\w+),"CancelReason":""/g, "$1")
    .replace(/(Finished defragmenting etcd member\[.*?\])\. took \S+/g, "$1");
  return { ...rest, stdout: older };
}

const otherPairs = [
  { name: "etcdctl against litecd", tool: etcdctl, server: residentLitecd, as35: (told: Exchange) => told },
  { name: "litectl against etcd", tool: litectl, server: etcd, as35: asEtcdctl35 },
];

describe.each(stories)("interop: $name", (story) => {
  it("produces the expected output with etcdctl against etcd", async () => {
    const told = (await original(story)).map(({ stdout, errors }) => [stdout, ...errors].join("\n")).join("");
    for (const text of story.shows) expect(told).toContain(text);
  });

  it.each(otherPairs)("produces the same transcript with $name", async ({ as35, ...pair }) => {
    const told = await play(story, pair);
    expect(told.map(as35)).toEqual(await original(story));
  });
});
