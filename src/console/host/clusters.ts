/** The clusters of a console: the one that it was started for, and those of litectl's contexts, each opened when the page asks for it. */
import { InputError } from "../../base/go.js";
import { type NamedContext, readContexts } from "../../explore/connection/contexts.js";
import { ownFile } from "../../explore/connection/private-files.js";
import type { ReachedCluster } from "../../explore/reached-cluster.js";
import type { About } from "../messages.js";
import { Downloads } from "./answers/downloads.js";
import { type Answers, answersOf, placeOf } from "./answers.js";

export interface ClustersPlan {
  readonly cluster: ReachedCluster;
  /** What separates the levels in a key. */
  readonly separator: string;
  /** Without it there is no way to change anything. Of protected contexts it holds for that of `cluster` alone. */
  readonly canWrite: boolean;
  /** Connects without a question at the terminal, which nobody looks at; undefined if the page is to see no other cluster. */
  readonly connect: ((context: NamedContext) => Promise<ReachedCluster & AsyncDisposable>) | undefined;
}

interface Opened {
  readonly answers: Answers;
  readonly connection: AsyncDisposable | undefined;
}

export class Clusters implements AsyncDisposable {
  readonly downloads = new Downloads();
  /** What links for other people begin with. */
  linkBase: string | undefined;
  private readonly plan: ClustersPlan;
  /** By the name of the context; the first cluster has the empty one. */
  private readonly opened = new Map<string, Promise<Opened>>();

  constructor(plan: ClustersPlan) {
    this.plan = plan;
  }

  /** Rejects with InputError if there is no such context, and with Failure if its cluster does not answer; the next call tries again. */
  async answersFor(context: string): Promise<Answers> {
    const name = context === this.plan.cluster.name ? "" : context;
    const opening = this.opened.get(name) ?? this.open(name);
    this.opened.set(name, opening);
    try {
      return (await opening).answers;
    } catch (error) {
      if (this.opened.get(name) === opening) this.opened.delete(name);
      throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const opened of await Promise.allSettled(this.opened.values())) {
      if (opened.status === "rejected") continue;
      await opened.value.answers[Symbol.asyncDispose]();
      await opened.value.connection?.[Symbol.asyncDispose]();
    }
  }

  private async open(name: string): Promise<Opened> {
    const { cluster, separator, canWrite, connect } = this.plan;
    const outlook = { separator, downloads: this.downloads, surroundings: () => this.surroundings() };
    const without = canWrite ? "" : "litectl console --write lets the page change keys.";
    if (name === "")
      return { answers: await answersOf({ ...outlook, cluster, whyReadOnly: without }), connection: undefined };
    const context = this.others().find((other) => other.name === name);
    if (context === undefined || connect === undefined) throw new InputError(`this console knows no context ${name}`);
    const guarded = `${name} is protected: litectl --context ${name} console --write lets the page change it.`;
    const connection = await connect(context);
    try {
      const whyReadOnly = context.protected === true ? guarded : without;
      return { answers: await answersOf({ ...outlook, cluster: connection, whyReadOnly }), connection };
    } catch (error) {
      await connection[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** The file is read each time, so that a context that is added is there after a reload. */
  private others(): readonly NamedContext[] {
    if (this.plan.connect === undefined || ownFile("config", "") === undefined) return [];
    return Object.entries(readContexts().contexts)
      .filter(([name]) => name !== this.plan.cluster.name)
      .map(([name, context]) => ({ ...context, name }))
      .toSorted((one, other) => one.name.localeCompare(other.name));
  }

  private surroundings(): Pick<About, "clusters" | "linkBase"> {
    const { cluster } = this.plan;
    const first = { place: placeOf(cluster), context: cluster.name };
    return {
      clusters: [first, ...this.others().map(({ name }) => ({ place: name, context: name }))],
      linkBase: this.linkBase,
    };
  }
}
