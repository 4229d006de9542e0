/** A minimal DNS server that serves SRV records from a table, for discovery tests. */
import { createSocket } from "node:dgram";
import { promises as dns } from "node:dns";

export interface Srv {
  readonly target: string;
  readonly port: number;
  readonly priority?: number;
  readonly weight?: number;
}
/** Records by name. "broken" produces SERVFAIL, and a missing name produces NXDOMAIN. */
export type Zone = ReadonlyMap<string, readonly Srv[] | "broken">;

export interface DnsStub extends AsyncDisposable {
  /** `127.0.0.1:port` */
  readonly address: string;
  /** The queried names, in order. */
  readonly queries: readonly string[];
}

const noError = 0;
const serverFailure = 2;
const noSuchName = 3;

/** Starts the server and makes it Node's only name server until it is disposed of. */
export async function startDnsStub(zone: Zone): Promise<DnsStub> {
  const socket = createSocket("udp4");
  const queries: string[] = [];
  socket.on("message", (query, { address, port }) => {
    const name = nameIn(query);
    queries.push(name);
    socket.send(buildResponse(query, zone.get(name)), port, address);
  });
  await new Promise<void>((resolve) => void socket.bind(0, "127.0.0.1", resolve));
  const { port } = socket.address();
  const before = dns.getServers();
  dns.setServers([`127.0.0.1:${port}`]);
  return {
    address: `127.0.0.1:${port}`,
    queries,
    [Symbol.asyncDispose]: async () => {
      dns.setServers(before);
      await new Promise<void>((resolve) => void socket.close(resolve));
    },
  };
}

/** Returns the queried name, whose labels follow the 12-byte header. */
function nameIn(query: Buffer): string {
  const labels: string[] = [];
  for (let at = 12; query[at] !== undefined && query[at] !== 0; ) {
    const end = at + 1 + (query[at] ?? 0);
    labels.push(query.toString("latin1", at + 1, end));
    at = end;
  }
  return labels.join(".").toLowerCase();
}

/** Builds a response (RFC 1035 4.1): the query's ID and question section, a response code, and the records. */
function buildResponse(query: Buffer, found: readonly Srv[] | "broken" | undefined): Buffer {
  const records = found === "broken" ? [] : (found ?? []);
  const code = found === "broken" ? serverFailure : found === undefined ? noSuchName : noError;
  const header = Buffer.alloc(12);
  query.copy(header, 0, 0, 2);
  header.writeUInt16BE(0x8180 | code, 2);
  header.writeUInt16BE(1, 4);
  header.writeUInt16BE(records.length, 6);
  const questionEnd = query.indexOf(0, 12) + 5;
  return Buffer.concat([header, query.subarray(12, questionEnd), ...records.map(encodeRecord)]);
}

/** Encodes an SRV record whose name is a pointer to the name in the question section. */
function encodeRecord({ target, port, priority = 0, weight = 0 }: Srv): Buffer {
  const labels = target.split(".").filter((label) => label !== "");
  const name = Buffer.concat([
    ...labels.map((label) => Buffer.concat([Buffer.of(label.length), Buffer.from(label)])),
    Buffer.of(0),
  ]);
  const record = Buffer.alloc(18);
  for (const [index, value] of [0xc00c, 33, 1, 0, 60, 6 + name.length, priority, weight, port].entries()) {
    record.writeUInt16BE(value, index * 2);
  }
  return Buffer.concat([record, name]);
}
