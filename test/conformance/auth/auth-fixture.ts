/** Auth fixture: sets up users, roles and permissions, and builds the table of outcomes of every RPC for every kind of caller. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type CallExtras, type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { type Flags, type TargetServer, targets } from "../../support/targets.js";
import { bytes } from "../message-builders.js";
import { outcomeOf, type RowContext, rows } from "./auth-calls.js";
import type { Difference } from "./auth-differences.js";

export const userNames = ["root", "alice", "rita", "wendy", "bob", "carol"] as const;

/**
 * Creates the users, each with its name as the password, and enables authentication. alice may read and write a/ and b/, and bob only b/.
 * rita may read both prefixes and wendy may write them. carol has no permissions, and bare has no password.
 */
export async function populate(client: RawClient): Promise<void> {
  for (const name of userNames) await client.userAdd({ name, password: name });
  await client.userAdd({ name: "bare", options: { noPassword: true } });
  const grant = async (name: string, permType: 0 | 1 | 2, prefix: string): Promise<void> => {
    const range = { key: bytes(`${prefix}/`), rangeEnd: bytes(`${prefix}0`) };
    await client.roleGrantPermission({ name, perm: { permType, ...range } });
  };
  for (const name of ["a", "b", "r", "w", "other"]) await client.roleAdd({ name });
  await grant("a", 2, "a");
  await grant("b", 2, "b");
  for (const prefix of ["a", "b"]) await grant("r", 0, prefix);
  for (const prefix of ["a", "b"]) await grant("w", 1, prefix);
  await client.userGrantRole({ user: "root", role: "root" });
  await client.userGrantRole({ user: "alice", role: "a" });
  await client.userGrantRole({ user: "rita", role: "r" });
  await client.userGrantRole({ user: "wendy", role: "w" });
  for (const user of ["alice", "bob"]) await client.userGrantRole({ user, role: "b" });
  await client.authEnable();
}

/** Logs in as `name` and returns call options that carry the token. */
export async function loggedIn(client: RawClient, name: string): Promise<CallExtras> {
  const { token } = await client.authenticate({ name, password: name });
  return { metadata: { token } };
}

/** Fixed credentials, or a function called before each call for credentials that any auth change invalidates. */
type Credentials = CallExtras | (() => Promise<CallExtras>);

/** Callers by name. `root` is required because it also sets up each row. */
export type Actors = Readonly<Record<string, Credentials>> & { readonly root: Credentials };

export interface AuthTable {
  readonly title: string;
  /** Snapshot file with the expected outcomes. */
  readonly file: string;
  readonly flags: Flags;
  readonly actors: (client: RawClient) => Promise<Actors>;
  /** Known differences of etcd 3.5, keyed by `row: actor`. */
  readonly differences35: ReadonlyMap<string, Difference>;
}

/** Defines one test per target. Every target must produce the same table, apart from the known differences of etcd 3.5. */
export function authTable({ title, file, flags, actors, differences35 }: AuthTable): void {
  for (const target of targets) {
    describe(`${title} [${target.name}]`, () => {
      let server: TargetServer;
      let client: RawClient;
      beforeAll(async () => {
        server = await target.start(flags);
        client = rawClient(server.endpoint);
      });
      afterAll(async () => {
        client.close();
        await server.close();
      });

      it("every call has the outcome listed in the table", async () => {
        const differences = target.isEtcd35 ? differences35 : new Map<string, Difference>();
        const used: string[] = [];
        const lines: string[] = [];
        for (const { row, actor, outcome } of await outcomes(client, await actors(client))) {
          if (!lines.includes(row)) lines.push(row);
          const difference = differences.get(`${row}: ${actor}`);
          if (difference !== undefined) used.push(`${row}: ${actor}`);
          lines.push(
            `  ${actor.padEnd(16)}${difference === undefined ? outcome : applyDifference(outcome, difference)}`,
          );
        }
        expect(used.toSorted()).toEqual([...differences.keys()].toSorted());
        await expect(`${lines.join("\n")}\n`).toMatchFileSnapshot(file);
      });
    });
  }
}

interface Cell {
  readonly row: string;
  readonly actor: string;
  readonly outcome: string;
}

async function outcomes(client: RawClient, actors: Actors): Promise<Cell[]> {
  let lastNumber = 0;
  const cells: Cell[] = [];
  for (const [row, call] of Object.entries(rows)) {
    for (const [actor, credentials] of Object.entries(actors)) {
      const context: RowContext = {
        client,
        root: await resolveCredentials(actors.root),
        unique: () => (lastNumber += 1),
      };
      cells.push({ row, actor, outcome: await outcomeOf(call(context, await resolveCredentials(credentials))) });
    }
  }
  return cells;
}

async function resolveCredentials(credentials: Credentials): Promise<CallExtras> {
  return typeof credentials === "function" ? credentials() : credentials;
}

/** Replaces an outcome on etcd 3.5 with litecd's if it matches the known difference. */
function applyDifference(outcome: string, { theirs, ours }: Difference): string {
  return outcome === theirs ? ours : `${outcome} (expected of etcd 3.5: ${theirs})`;
}
