/**
 * The clients of this member. A _client_ is a user, otherwise a certificate name, otherwise a host, and has the limits. Its load is counted
 * in one _row_ per host and user agent, and in one _share_ per connection. Rows outlive their connections, up to a fixed number.
 */
import type { Usage } from "../../../proto/gen/litecd/clients.js";
import { remoteHost } from "../../serving/grpc/handler-types.js";
import { type ClientLimits, type ConnectionSlot, releaseSlot } from "./limits.js";
import { estimatedMs, Holdings, Meter, noUsage } from "./usage.js";

/** Maximum number of rows without a connection. Beyond it, the less important half is dropped. */
const idleRowsMax = 2048;
/** The importance of an idle row is its total cost, which halves in this time. */
const idleHalfLifeMs = 600_000;
/** Further user agents of one user and host share a row, so that a client cannot hide its load in many rows. */
const agentsMax = 16;
const otherAgents = "(other agents)";

interface Client {
  readonly name: string;
  readonly limits: ClientLimits | undefined;
  /** The rows by host and user agent. */
  readonly hosts: Map<string, Map<string, Row>>;
}

/** The counters of a row or a share. */
export abstract class Counted {
  abstract readonly user: string;
  abstract readonly address: string;
  abstract readonly userAgent: string;
  abstract readonly connections: number;
  readonly meter = new Meter();
  readonly watches = new Holdings();
  readonly leases = new Holdings();
  openCalls = 0;
}

export class Row extends Counted {
  readonly client: Client;
  readonly user: string;
  readonly address: string;
  readonly userAgent: string;
  connections = 0;

  constructor(client: Client, { user, address, userAgent }: Identity) {
    super();
    this.client = client;
    this.user = user;
    this.address = address;
    this.userAgent = userAgent;
  }
}

/** The calls of one user on one connection. */
export class Share extends Counted implements ConnectionSlot {
  readonly row: Row;
  readonly address: string;
  readonly userAgent: string;
  readonly connections = 1;
  claim: Promise<void> | undefined;
  isClosed = false;
  /** One function for all watches of the share, so that a watch needs no closure of its own. */
  removeWatch: (() => void) | undefined;

  constructor(row: Row, { address, userAgent }: Identity) {
    super();
    this.row = row;
    this.address = address;
    this.userAgent = userAgent;
  }

  get user(): string {
    return this.row.user;
  }

  add(nowMs: number, usage: Readonly<Usage>): void {
    this.meter.add(nowMs, usage);
    this.row.meter.add(nowMs, usage);
  }
}

export interface Identity {
  readonly user: string;
  readonly address: string;
  readonly userAgent: string;
}

const connect = { ...noUsage(), connects: 1, costMs: estimatedMs.connect };

export class ClientTable {
  readonly rows = new Set<Row>();
  readonly shares = new Set<Share>();
  private readonly clients = new Map<string, Client>();
  private readonly limitsFor: (name: string) => ClientLimits | undefined;
  private idleRows = 0;

  constructor(limitsFor: (name: string) => ClientLimits | undefined) {
    this.limitsFor = limitsFor;
  }

  /** `connection.address` includes the port. */
  open(nowMs: number, connection: Identity): Share {
    const row = this.findOrCreate({ ...connection, address: remoteHost(connection.address) });
    if (row.connections === 0) this.idleRows -= 1;
    row.connections += 1;
    const share = new Share(row, connection);
    this.shares.add(share);
    share.add(nowMs, connect);
    return share;
  }

  close(nowMs: number, share: Share): void {
    const { row } = share;
    this.shares.delete(share);
    releaseSlot(row.client.limits, share);
    row.connections -= 1;
    if (row.connections === 0) this.idleRows += 1;
    if (this.idleRows > idleRowsMax) this.dropIdleHalf(nowMs);
  }

  private findOrCreate({ user, address, userAgent: given }: Identity): Row {
    const name = user === "" ? address : `user ${user}`;
    const client = this.clients.get(name) ?? { name, limits: this.limitsFor(user || address), hosts: new Map() };
    const agents: Map<string, Row> = client.hosts.get(address) ?? new Map();
    const userAgent = agents.size < agentsMax || agents.has(given) ? given : otherAgents;
    const known = agents.get(userAgent);
    if (known !== undefined) return known;
    const row = new Row(client, { user, address, userAgent });
    this.clients.set(name, client);
    client.hosts.set(address, agents.set(userAgent, row));
    this.rows.add(row);
    this.idleRows += 1;
    return row;
  }

  private dropIdleHalf(nowMs: number): void {
    const idle = [...this.rows].filter(({ connections }) => connections === 0);
    const ranked = idle.map((row) => {
      const { total, activeMs } = row.meter;
      return { row, importance: total.costMs * 2 ** ((activeMs - nowMs) / idleHalfLifeMs) + row.leases.count };
    });
    for (const { row } of ranked.toSorted((a, b) => b.importance - a.importance).slice(idleRowsMax / 2)) {
      const { client, address, userAgent } = row;
      const agents = client.hosts.get(address);
      agents?.delete(userAgent);
      if (agents?.size === 0) client.hosts.delete(address);
      if (client.hosts.size === 0) this.clients.delete(client.name);
      this.rows.delete(row);
      this.idleRows -= 1;
    }
  }
}
