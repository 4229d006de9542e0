/**
 * etcdctl with litecd, and litectl with a real etcd. Each story is also played by etcdctl against the real etcd, and the
 * other transcripts must equal that one.
 */
import { describe, expect, it } from "vitest";
import { etcdIn, litectl, Member, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { type Exchange, etcdctlIn, Session } from "./session.js";
import { type Story, stories } from "./stories.js";

const [etcd, etcdctl] = [etcdIn(realEtcdDirectory), etcdctlIn(realEtcdDirectory)];

/** Plays a story on a fresh member and returns its transcript. */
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

/** The transcript of etcdctl with a real etcd. */
function original(story: Story): Promise<readonly Exchange[]> {
  const played = originals.get(story) ?? play(story, { tool: etcdctl, server: etcd });
  originals.set(story, played);
  return played;
}

/** litectl prints what etcdctl 3.7 prints. In these places of the stories etcdctl 3.5 prints less. */
function asEtcdctl35({ stdout, ...rest }: Exchange): Exchange {
  const older = stdout
    .replace(/("Created":\w+),"CancelReason":""/g, "$1")
    .replace(/(Finished defragmenting etcd member\[.*?\])\. took \S+/g, "$1");
  return { ...rest, stdout: older };
}

const otherPairs = [
  { name: "etcdctl and litecd", tool: etcdctl, server: residentLitecd, as35: (told: Exchange) => told },
  { name: "litectl and etcd", tool: litectl, server: etcd, as35: asEtcdctl35 },
];

describe.each(stories)("interop: $name", (story) => {
  it("goes as it should between etcdctl and etcd", async () => {
    const told = (await original(story)).map(({ stdout, errors }) => [stdout, ...errors].join("\n")).join("");
    for (const text of story.shows) expect(told).toContain(text);
  });

  it.each(otherPairs)("goes the same between $name", async ({ as35, ...pair }) => {
    const told = await play(story, pair);
    expect(told.map(as35)).toEqual(await original(story));
  });
});
