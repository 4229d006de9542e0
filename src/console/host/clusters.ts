/** The clusters that a console can show: the one it was started for, and litectl's other contexts, which are connected on demand. */
import { InputError } from "../../base/go.js";
import { type NamedContext, readContexts } from "../../explore/connection/contexts.js";
import { ownFile } from "../../explore/connection/private-files.js";
import type { ReachedCluster } from "../../explore/reached-cluster.js";
import type { About } from "../messages.js";
import { Downloads } from "./answers/downloads.js";
import { type Answers, answersOf, placeOf } from "./answers.js";

export interface ClustersPlan {
  readonly cluster: ReachedCluster;
  /** Separator between the levels of a key. */
  readonly separator: string;
  /** Whether writes are enabled. A protected context is writable only if it is the context of `cluster`. */
  readonly canWrite: boolean;
  /** Connects to another context without prompting, since the terminal is unattended. Undefined limits the page to `cluster`. */
  readonly connect: ((context: NamedContext) => Promise<ReachedCluster & AsyncDisposable>) | undefined;
}

interface Opened {
  readonly answers: Answers;
  readonly connection: AsyncDisposable | undefined;
}

export class Clusters implements AsyncDisposable {
  readonly downloads = new Downloads();
  /** Base URL of shareable links. */
  linkBase: string | undefined;
  private readonly plan: ClustersPlan;
  /** Keyed by context name. The initial cluster has the empty name. */
  private readonly opened = new Map<string, Promise<Opened>>();

  constructor(plan: ClustersPlan) {
    this.plan = plan;
  }

  /** Rejects with InputError for an unknown context, and with Failure if its cluster does not respond. The next call retries. */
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
    const without = canWrite ? "" : "To edit keys, start litectl console with --write.";
    if (name === "")
      return { answers: await answersOf({ ...outlook, cluster, whyReadOnly: without }), connection: undefined };
    const context = this.others().find((other) => other.name === name);
    if (context === undefined || connect === undefined) throw new InputError(`unknown context ${name}`);
    const guarded = `${name} is protected. To edit its keys, run: litectl --context ${name} console --write`;
    const connection = await connect(context);
    try {
      const whyReadOnly = context.protected === true ? guarded : without;
      return { answers: await answersOf({ ...outlook, cluster: connection, whyReadOnly }), connection };
    } catch (error) {
      await connection[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Returns the other contexts. Reads the file on every call, so that a new context appears after a page reload. */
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
