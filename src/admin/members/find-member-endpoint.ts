/** Finds the endpoint of a member by its name or ID. */

import { mismatchTexts } from "../../base/revisions/separate-stores.js";
import { hexId } from "../../base/text/format-numbers.js";
import type { CallOptions } from "../../client/index.js";
import { type Connection, createClientFor, httpTarget } from "../connection/connection.js";
import { OperationError } from "../operation-error.js";
import { matchAdvertised } from "./advertised-urls.js";

/**
 * Returns a copy of `connection` that connects only to the given member. `member` is a name or a hex ID. Throws OperationError if
 * there is no such member or it does not respond.
 */
export async function connectionTo(member: string, connection: Connection, timeoutMs: number): Promise<Connection> {
  const { endpoints, address } = connection;
  await using client = createClientFor(connection);
  const list = await client.raw.cluster.memberList({ linearizable: false }, { timeoutMs });
  const { members } = list;
  const named = members.filter(({ name, ID }) => name === member || hexId(ID) === member.toLowerCase());
  const [found, second] = named;
  if (found === undefined || second !== undefined) {
    const memberNames = members.map(({ name, ID }) => (name === "" ? hexId(ID) : name)).toSorted();
    const problem =
      found === undefined
        ? `not found; the members are ${memberNames.join(", ")}`
        : "several members have this name; specify the ID";
    throw new OperationError("connection", `member ${JSON.stringify(member)}: ${problem}`);
  }
  const at = (endpoint: string, call: CallOptions): CallOptions => ({
    ...call,
    target: { endpoint: address(endpoint) },
  });
  const cluster = { client, endpoints, at, web: (endpoint: string) => httpTarget(connection, endpoint) };
  let problem = `${member} is not responding at ${found.clientURLs.join(", ") || "any URL"}`;
  // The advertised URLs may be unreachable from this machine, or lead to another store.
  const attempts = [...new Set([...endpoints, ...found.clientURLs])].map(async (endpoint) => {
    const { header } = await client.raw.maintenance.status({}, at(endpoint, { timeoutMs }));
    if (header?.memberId !== found.ID) throw new Error("a different member responds at this address");
    const match = await matchAdvertised(cluster, list, endpoint);
    if (match === "same") return endpoint;
    problem = `${member} advertises ${endpoint}, but ${mismatchTexts[match]}: pass the member's own address in --endpoints`;
    throw new Error(problem);
  });
  try {
    return { ...connection, endpoints: [await Promise.any(attempts)] };
  } catch (error) {
    throw new OperationError("connection", problem, { cause: error });
  }
}
