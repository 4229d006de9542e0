/**
 * Replays a transcript. Lines that start with "> " are commands to a small cluster, and lines that start with "#" are comments. All other
 * lines are the members' output, which the replay regenerates. A command that ends in "quiet" produces no output.
 */
import type { Entry, MemberId, MembershipChange, RaftConfig } from "../../../src/server/raft/types.js";
import { TestCluster } from "./cluster.js";
import { describeEffects, describeEntries, describeMember, describeMembership, describeMessage } from "./describe.js";
import { bytes, config, entry } from "./support.js";

/** Returns the transcript with its output regenerated. */
export function replay(text: string): string {
  const player = new Player();
  const lines: string[] = [];
  for (const line of text.split("\n")) {
    if (line.startsWith("#")) lines.push(line);
    if (!line.startsWith("> ")) continue;
    if (lines.length > 0 && !lines.at(-1)?.startsWith("#")) lines.push("");
    lines.push(line, ...player.run(line.slice(2).trim()));
  }
  return `${lines.join("\n")}\n`;
}

class Player {
  #cluster: TestCluster | undefined;
  #lines: string[] = [];
  #requestId = 0;
  readonly #frozenDisks = new Set<MemberId>();
  #changes: Parameters<typeof config>[1] = {};

  run(command: string): string[] {
    this.#lines = [];
    const quiet = command.endsWith(" quiet");
    const [verb = "", ...words] = command.replace(/ quiet$/, "").split(" ");
    const action = this.#actions[verb];
    if (action === undefined) throw new Error(`unknown command: ${command}`);
    action(words);
    return quiet ? [] : this.#lines;
  }

  get #activeCluster(): TestCluster {
    if (this.#cluster === undefined) throw new Error("a transcript must begin with: > cluster");
    return this.#cluster;
  }

  readonly #actions: Record<string, (words: readonly string[]) => void> = {
    // cluster 1 2 3 [learner=4] [preVote=off] [inflight=2] [appends=2] [bootstrapped]: creates members without starting them. With
    // `bootstrapped`, entry 1 is the bootstrap and is already compacted.
    cluster: (words) => this.#create(words),
    // log 1 1 1 2 [commit=2] [term=3]: fills member 1's disk before it starts, with entries of the terms 1 1 2.
    log: (words) => this.#fillDisk(words),
    // join 4: creates a member with an empty configuration, without starting it.
    join: (words) => each(words, (id) => void this.#activeCluster.join(config(id, this.#changes))),
    start: (words) => each(words, (id) => this.#start(id)),
    // crash 1: power loss. No write in flight reaches the disk.
    crash: (words) => each(words, (id) => this.#activeCluster.member(id).crash({ writes: 0, applied: 0 })),
    tick: ([id, count = "1"]) => {
      for (let left = Number(count); left > 0; left -= 1) this.#activeCluster.step(BigInt(id ?? ""), { kind: "tick" });
    },
    campaign: (words) => each(words, (id) => this.#activeCluster.step(id, { kind: "campaign" })),
    // propose 1 a b c: proposes the values in one iteration.
    propose: ([id, ...values]) => this.#propose(BigInt(id ?? ""), values),
    // change 1 addLearner 4
    change: ([id, op, member]) => this.#change(BigInt(id ?? ""), op as MembershipChange["op"], BigInt(member ?? "")),
    transfer: ([id, to]) => this.#activeCluster.step(BigInt(id ?? ""), { kind: "transfer", to: BigInt(to ?? "") }),
    // snapshot 1>3 [newest|lost|late]: delivers the oldest (or newest) snapshot on this link. `lost` drops it, and `late` reports it as
    // lost but keeps it in flight.
    snapshot: ([link, fate]) => this.#snapshot(link ?? "", fate),
    read: ([id, count = "1"]) => {
      for (let left = Number(count); left > 0; left -= 1) {
        this.#activeCluster.stepOnly(BigInt(id ?? ""), { kind: "read", requestId: this.#nextId() });
      }
      this.#activeCluster.take(BigInt(id ?? ""));
    },
    compact: ([id, index]) => this.#activeCluster.step(BigInt(id ?? ""), { kind: "compact", index: Number(index) }),
    unreachable: ([id, peer]) =>
      this.#activeCluster.step(BigInt(id ?? ""), { kind: "peerUnreachable", peer: BigInt(peer ?? "") }),
    leaderUnreachable: (words) => each(words, (id) => this.#activeCluster.step(id, { kind: "leaderUnreachable" })),
    // write 1: makes the oldest write durable. apply 1: completes the pending apply.
    write: (words) => each(words, (id) => this.#expect(this.#activeCluster.completeWrite(id), "nothing to write")),
    apply: (words) => each(words, (id) => this.#expect(this.#activeCluster.completeApply(id), "nothing to apply")),
    // deliver [1>2] [kind]: delivers the messages in flight, optionally only those of one link or kind. `drop` and `duplicate` take the
    // same filters.
    deliver: (words) => {
      for (const message of this.#pick(words)) this.#activeCluster.deliver(message);
    },
    drop: (words) => {
      for (const message of this.#pick(words)) this.#lines.push(`lost: ${describeMessage(message)}`);
    },
    duplicate: (words) => {
      const picked = this.#pick(words);
      this.#activeCluster.network.push(...picked, ...picked);
    },
    cut: ([from, to]) => this.#cut(from ?? "", to),
    heal: () => this.#activeCluster.cuts.clear(),
    freeze: (words) => each(words, (id) => this.#frozenDisks.add(id)),
    thaw: (words) => each(words, (id) => this.#frozenDisks.delete(id)),
    // members: prints each member's configuration, and whether its removal is complete.
    members: () => {
      for (const { id, core } of this.#activeCluster.running) {
        const ending = core?.removed === true ? ", removed" : "";
        this.#lines.push(`${id} has ${core === undefined ? "" : describeMembership(core.membership)}${ending}`);
      }
    },
    // settle: runs the cluster until it is idle, without ticks.
    settle: () => this.#activeCluster.settle({ frozenDisks: this.#frozenDisks }),
    status: () => this.#lines.push(...[...this.#activeCluster.members.values()].map(describeMember)),
    disk: (words) =>
      each(words, (id) => this.#lines.push(describeEntries(this.#activeCluster.member(id).disk.entries))),
  };

  #create(words: readonly string[]): void {
    const ids = words.filter((word) => /^\d+$/.test(word)).map(BigInt);
    const learners = options(words, "learner").map(BigInt);
    const [inflight] = options(words, "inflight");
    const [appends] = options(words, "appends");
    this.#changes = {
      preVote: options(words, "preVote")[0] !== "off",
      limits: {
        ...(inflight === undefined ? {} : { inflightMessagesMax: Number(inflight) }),
        ...(appends === undefined ? {} : { appendsInflightMax: Number(appends) }),
      },
    };
    const configs: RaftConfig[] = [...ids, ...learners].map((id) => config(id, this.#changes));
    this.#cluster = new TestCluster(configs, { voters: ids, learners }, [
      { onEffects: (member, effects) => void this.#lines.push(...describeEffects(member, effects)) },
    ]);
    if (words.includes("bootstrapped")) for (const member of this.#cluster.members.values()) member.bootstrap();
  }

  #change(id: MemberId, op: MembershipChange["op"], member: MemberId): void {
    const data = bytes(`${op} ${member}`);
    this.#activeCluster.step(id, { kind: "proposeChange", requestId: this.#nextId(), change: { op, member }, data });
  }

  #snapshot(link: string, fate: string | undefined): void {
    const { snapshots } = this.#activeCluster;
    const isOnLink = ({ from, to }: (typeof snapshots)[number]): boolean => `${from}>${to}` === link;
    const position = fate === "newest" ? snapshots.findLastIndex(isOnLink) : snapshots.findIndex(isOnLink);
    const [snapshot] = position < 0 ? [] : snapshots.splice(position, 1);
    this.#expect(snapshot !== undefined, "no such snapshot");
    if (snapshot === undefined) return;
    this.#activeCluster.deliverSnapshot(snapshot, fate === "lost" || fate === "late" ? "lost" : "arrives");
    if (fate === "late") snapshots.push(snapshot);
  }

  #fillDisk([id, ...words]: readonly string[]): void {
    const { disk } = this.#activeCluster.member(BigInt(id ?? ""));
    const entries: Entry[] = words
      .filter((word) => !word.includes("="))
      .map((term, offset) => entry(offset + 1, Number(term)));
    const [commit = "0"] = options(words, "commit");
    const [term = `${entries.at(-1)?.term ?? 0}`] = options(words, "term");
    disk.entries = entries;
    disk.hardState = { term: Number(term), vote: undefined, commit: Number(commit) };
  }

  #start(id: MemberId): void {
    // Each member's PRNG is seeded with its id, so a transcript can rely on the timeouts.
    this.#activeCluster.member(id).start(Number(id));
    this.#activeCluster.take(id);
  }

  #propose(id: MemberId, values: readonly string[]): void {
    for (const value of values) {
      this.#activeCluster.stepOnly(id, { kind: "propose", requestId: this.#nextId(), data: bytes(value) });
    }
    this.#activeCluster.take(id);
  }

  #cut(from: string, to: string | undefined): void {
    for (const { id } of this.#activeCluster.members.values()) {
      if (`${id}` === from || (to !== undefined && `${id}` !== to)) continue;
      this.#activeCluster.cuts.add(`${from}>${id}`).add(`${id}>${from}`);
    }
  }

  #pick(words: readonly string[]): ReturnType<TestCluster["network"]["splice"]> {
    const wanted = (message: TestCluster["network"][number]): boolean =>
      words.every((word) => word === message.kind || word === `${message.from}>${message.to}`);
    const picked = this.#activeCluster.network.filter(wanted);
    this.#activeCluster.network = this.#activeCluster.network.filter((message) => !picked.includes(message));
    return picked;
  }

  #nextId(): number {
    this.#requestId += 1;
    return this.#requestId;
  }

  #expect(done: boolean, otherwise: string): void {
    if (!done) this.#lines.push(otherwise);
  }
}

function each(words: readonly string[], action: (id: MemberId) => void): void {
  for (const word of words) action(BigInt(word));
}

function options(words: readonly string[], name: string): string[] {
  return words.filter((word) => word.startsWith(`${name}=`)).map((word) => word.slice(name.length + 1));
}
