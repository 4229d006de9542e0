/**
 * Connections to the clusters that a console can show. The cluster that the console was started for is always connected. The clusters of
 * litectl's other contexts are connected on demand.
 */

import type { ConnectedCluster } from "../../admin/connected-cluster.js";
import { type NamedContext, readContexts } from "../../admin/connection/contexts.js";
import { privateFilePath } from "../../admin/connection/private-files.js";
import { InputError } from "../../base/go/go-formats.js";
import type { ConsoleInfo } from "../messages.js";
import { clusterLabel, createHandlers, type Handlers } from "./api-routes.js";
import { Downloads } from "./handlers/downloads.js";

export interface ClustersOptions {
  readonly cluster: ConnectedCluster;
  /** Separator between the levels of a key. */
  readonly separator: string;
  /** Whether writes are enabled. A protected context stays read-only unless the console was started for that context. */
  readonly canWrite: boolean;
  /**
   * Connects to another context. Must not prompt, because nobody is watching the terminal. If undefined, the page can show only `cluster`.
   */
  readonly connect: ((context: NamedContext) => Promise<ConnectedCluster & AsyncDisposable>) | undefined;
}

interface Opened {
  readonly handlers: Handlers;
  readonly connection: AsyncDisposable | undefined;
}

export class Clusters implements AsyncDisposable {
  readonly downloads = new Downloads();
  /** Base URL of shareable links. */
  linkBase: string | undefined;
  private readonly options: ClustersOptions;
  /** Keyed by context name. The initial cluster has the empty name. */
  private readonly opened = new Map<string, Promise<Opened>>();

  constructor(options: ClustersOptions) {
    this.options = options;
  }

  /**
   * Returns the request handlers for a context, connecting if necessary. Rejects with InputError for an unknown context, and with
   * OperationError if its cluster does not respond. After a failure, the next call tries again.
   */
  async handlersFor(context: string): Promise<Handlers> {
    const name = context === this.options.cluster.name ? "" : context;
    const opening = this.opened.get(name) ?? this.open(name);
    this.opened.set(name, opening);
    try {
      return (await opening).handlers;
    } catch (error) {
      if (this.opened.get(name) === opening) this.opened.delete(name);
      throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const opened of await Promise.allSettled(this.opened.values())) {
      if (opened.status === "rejected") continue;
      await opened.value.handlers[Symbol.asyncDispose]();
      await opened.value.connection?.[Symbol.asyncDispose]();
    }
  }

  private async open(name: string): Promise<Opened> {
    const { cluster, separator, canWrite, connect } = this.options;
    const handlerOptions = { separator, downloads: this.downloads, sharedInfo: () => this.sharedInfo() };
    const readOnlyReason = canWrite ? "" : "To edit keys, start litectl console with --write.";
    if (name === "") {
      const whyReadOnly = cluster.isCopy === true ? "A snapshot or backup can only be read." : readOnlyReason;
      return { handlers: await createHandlers({ ...handlerOptions, cluster, whyReadOnly }), connection: undefined };
    }
    const context = this.otherContexts().find((other) => other.name === name);
    if (context === undefined || connect === undefined) throw new InputError(`unknown context ${name}`);
    const protectedReason = `Context ${name} is protected. To edit its keys, run: litectl --context ${name} console --write`;
    const connection = await connect(context);
    try {
      const whyReadOnly = context.protected === true ? protectedReason : readOnlyReason;
      return { handlers: await createHandlers({ ...handlerOptions, cluster: connection, whyReadOnly }), connection };
    } catch (error) {
      await connection[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Returns the other contexts. Reads the contexts file on every call, so that a new context appears after a page reload. */
  private otherContexts(): readonly NamedContext[] {
    if (this.options.connect === undefined || privateFilePath("config", "") === undefined) return [];
    return Object.entries(readContexts().contexts)
      .filter(([name]) => name !== this.options.cluster.name)
      .map(([name, context]) => ({ ...context, name }))
      .toSorted((one, other) => one.name.localeCompare(other.name));
  }

  private sharedInfo(): Pick<ConsoleInfo, "clusters" | "linkBase"> {
    const { cluster } = this.options;
    const first = { place: clusterLabel(cluster), context: cluster.name };
    return {
      clusters: [first, ...this.otherContexts().map(({ name }) => ({ place: name, context: name }))],
      linkBase: this.linkBase,
    };
  }
}
