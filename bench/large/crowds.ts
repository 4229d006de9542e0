/** Measures server memory with many watchers and with many connections. */
import { Contestant } from "../contestant.js";
import { gets, keyOf, prefixes, randomNumbers } from "../keyspace.js";
import { openConnections } from "../load.js";
import { figure, type Row } from "../report.js";
import type { Contender } from "../runtimes.js";
import type { Progress } from "../turns.js";
import { Watchers } from "../watchers.js";

export interface Crowds {
  /** Must be a multiple of 100, since the watchers are spread over ten connections with ten streams each. */
  readonly watchers: number;
  readonly connections: number;
}

const valueBytes = 200;

export async function crowdRows(contenders: readonly Contender[], crowds: Crowds, progress: Progress): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [count, what, gather] of [
    [crowds.watchers, "watchers", watchersOf(crowds.watchers)],
    [crowds.connections, "connections", connectionsOf(crowds.connections)],
  ] as const) {
    if (count === 0) continue;
    const name = `${figure(count)} ${what}`;
    const samples: number[][] = [];
    for (const contender of contenders) {
      await using contestant = await Contestant.start(contender);
      await contestant.writeAll({ keys: prefixes, valueBytes });
      const crowd = await gather(contestant.leader.endpoint);
      const { residentMebibytes } = contestant.memory();
      crowd.close();
      samples.push([residentMebibytes]);
      progress(`${name}: ${contender.name} ${Math.round(residentMebibytes)} MiB`);
    }
    rows.push({ name, unit: "MiB", samples });
  }
  return rows;
}

type Gather = (endpoint: string) => Promise<{ close: () => void }>;

function watchersOf(count: number): Gather {
  return (endpoint) => Watchers.open(endpoint, { connections: 10, streams: 10, watches: count / 100, range: keyRange });
}

/** Each watcher has its own key. */
function keyRange(n: number): { readonly key: Uint8Array } {
  return { key: Buffer.from(keyOf(n)) };
}

function connectionsOf(count: number): Gather {
  const next = gets({ keys: prefixes, random: randomNumbers(1) }, { serializable: true, valueBytes });
  return (endpoint) => openConnections(endpoint, { count, next });
}
