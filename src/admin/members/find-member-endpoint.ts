/** Finds the endpoint of a member by its name or ID. */
import { hexId } from "../../base/text/format-numbers.js";
import { createClient } from "../../client/index.js";
import type { Connection } from "../connection/connection.js";
import { OperationError } from "../operation-error.js";

/**
 * Returns a copy of `connection` that connects only to the given member. `member` is a name or a hex ID. Throws OperationError if
 * there is no such member or it does not respond.
 */
export async function connectionTo(member: string, connection: Connection, timeoutMs: number): Promise<Connection> {
  const { endpoints, options, address } = connection;
  await using client = createClient({ ...options, endpoints: endpoints.map(address) });
  const { members } = await client.raw.cluster.memberList({ linearizable: false }, { timeoutMs });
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
  // Try the configured endpoints too, since the advertised URLs may be unreachable from this machine.
  const candidates = [...new Set([...endpoints, ...found.clientURLs])];
  const attempts = candidates.map(async (endpoint) => {
    const call = { timeoutMs, target: { endpoint: address(endpoint) } };
    const { header } = await client.raw.maintenance.status({}, call);
    if (header?.memberId !== found.ID) throw new Error("a different member responds at this address");
    return endpoint;
  });
  try {
    return { ...connection, endpoints: [await Promise.any(attempts)] };
  } catch (error) {
    const problem = `${member} is not responding at ${found.clientURLs.join(", ") || "any URL"}`;
    throw new OperationError("connection", problem, { cause: error });
  }
}
