/** The same few operations in litecd's SDK and in microsoft/etcd3, each written as its documentation recommends. */

/** The client operations that the workloads need. Values are strings. */
export interface Driver {
  put(key: string, value: string): Promise<unknown>;
  /** A linearizable read, the default in both clients. */
  get(key: string): Promise<string | undefined>;
  /** Watches a prefix from a revision. Resolves when the watch is established. */
  watch(prefix: string, fromRevision: number, onEvent: (value: string) => void): Promise<void>;
  close(): Promise<void>;
}

/** The value of every event in the prepared history. */
export const historyValue = "v".repeat(32);

export const driverNames = ["litecd", "etcd3"] as const;
export type DriverName = (typeof driverNames)[number];

/** Imports only the client under test, so that the other client's memory is not counted. */
export function driver(name: DriverName, endpoint: string): Promise<Driver> {
  switch (name) {
    case "litecd":
      return litecdDriver(endpoint);
    case "etcd3":
      return etcd3Driver(endpoint);
  }
}

async function litecdDriver(endpoint: string): Promise<Driver> {
  const { createClient } = await import("../../src/client/index.js");
  const client = createClient({ endpoints: endpoint });
  const watches: { close(): Promise<void> }[] = [];
  return {
    put: (key, value) => client.put(key, value),
    get: async (key) => (await client.get(key))?.value,
    async watch(prefix, fromRevision, onEvent) {
      const watch = client.watch({ prefix }, { from: fromRevision });
      watches.push(watch);
      void (async () => {
        for await (const { events } of watch)
          for (const event of events) if (event.type === "put") onEvent(event.kv.value);
      })();
      await watch.started;
    },
    async close() {
      await Promise.all(watches.map((watch) => watch.close()));
      await client.close();
    },
  };
}

async function etcd3Driver(endpoint: string): Promise<Driver> {
  const { Etcd3 } = await import("etcd3");
  const client = new Etcd3({ hosts: `http://${endpoint}` });
  return {
    put: async (key, value) => await client.put(key).value(value),
    get: async (key) => (await client.get(key).string()) ?? undefined,
    async watch(prefix, fromRevision, onEvent) {
      const watcher = await client.watch().prefix(prefix).startRevision(String(fromRevision)).create();
      watcher.on("put", (kv) => onEvent(kv.value.toString()));
    },
    async close() {
      client.close();
    },
  };
}
