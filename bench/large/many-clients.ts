/** Measures server memory with many watchers and with many connections. */

import { gets, nthKey, prefixes, randomNumbers } from "../keyspace.js";
import { openConnections } from "../load.js";
import { figure, type Row } from "../report.js";
import type { Progress } from "../rounds.js";
import type { Contender } from "../runtimes.js";
import { ServerUnderTest } from "../server-under-test.js";
import { Watchers } from "../watchers.js";

export interface ClientCounts {
  /** Must be a multiple of 100, since the watchers are spread over ten connections with ten streams each. */
  readonly watchers: number;
  readonly connections: number;
}

const valueBytes = 200;

export async function manyClientsRows(
  contenders: readonly Contender[],
  counts: ClientCounts,
  progress: Progress,
): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [count, what, openClients] of [
    [counts.watchers, "watchers", watcherOpener(counts.watchers)],
    [counts.connections, "connections", connectionOpener(counts.connections)],
  ] as const) {
    if (count === 0) continue;
    const name = `${figure(count)} ${what}`;
    const samples: number[][] = [];
    for (const contender of contenders) {
      await using server = await ServerUnderTest.start(contender);
      await server.writeAll({ keys: prefixes, valueBytes });
      const clients = await openClients(server.leader.endpoint);
      const { residentMebibytes } = server.memory();
      clients.close();
      samples.push([residentMebibytes]);
      progress(`${name}: ${contender.name} ${Math.round(residentMebibytes)} MiB`);
    }
    rows.push({ name, unit: "MiB", samples });
  }
  return rows;
}

type OpenClients = (endpoint: string) => Promise<{ close: () => void }>;

function watcherOpener(count: number): OpenClients {
  return (endpoint) => Watchers.open(endpoint, { connections: 10, streams: 10, watches: count / 100, range: keyRange });
}

/** Each watcher has its own key. */
function keyRange(n: number): { readonly key: Uint8Array } {
  return { key: Buffer.from(nthKey(n)) };
}

function connectionOpener(count: number): OpenClients {
  const next = gets({ keys: prefixes, random: randomNumbers(1) }, { serializable: true, valueBytes });
  return (endpoint) => openConnections(endpoint, { count, next });
}
