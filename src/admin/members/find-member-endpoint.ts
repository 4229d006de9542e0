/** Finds the endpoint of a member by its name or ID. */

import { setTimeout as delay } from "node:timers/promises";
import { mismatchTexts } from "../../base/revisions/separate-stores.js";
import { hexId } from "../../base/text/format-numbers.js";
import { isEtcdError } from "../../client/index.js";
import { type Connection, createClientFor } from "../connection/connection.js";
import { OperationError } from "../operation-error.js";
import { clusterAt, matchAdvertised, storeCallMsMax } from "./advertised-urls.js";

/**
 * Returns a copy of `connection` that connects only to the given member. `member` is a name or a hex ID. Throws OperationError if
 * there is no such member or it does not respond.
 */
export async function connectionTo(member: string, connection: Connection, timeoutMs: number): Promise<Connection> {
  await using client = createClientFor(connection);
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
  const cluster = clusterAt(connection, client);
  let problem = `${member} is not responding at ${found.clientURLs.join(", ") || "any URL"}`;
  const attempt = async (endpoint: string): Promise<string> => {
    const refuse = (why: string): never => {
      if (found.clientURLs.includes(endpoint))
        problem = `${member} advertises ${endpoint}, but ${why}: pass the member's own address in --endpoints`;
      throw new Error(why);
    };
    const { header } = await client.raw.maintenance
      .status({}, cluster.at(endpoint, { timeoutMs }))
      .catch((error: unknown) => {
        if (isEtcdError(error) && error.serverMessage !== "")
          refuse(`Status is refused there (${error.serverMessage})`);
        throw error;
      });
    if (header?.memberId !== found.ID) refuse(mismatchTexts.member);
    const match = await matchAdvertised(cluster, endpoint, { timeoutMs });
    return match === "same" ? endpoint : refuse(mismatchTexts[match]);
  };
  // The advertised URLs may be unreachable from this machine, or lead to another store, so the configured endpoints get a head start.
  const configured = Promise.any(connection.endpoints.map(attempt));
  const headStart = Promise.race([configured.catch(() => undefined), delay(storeCallMsMax, undefined, { ref: false })]);
  const advertised = headStart.then((endpoint) => endpoint ?? Promise.any(found.clientURLs.map(attempt)));
  try {
    return { ...connection, endpoints: [await Promise.any([configured, advertised])] };
  } catch (error) {
    throw new OperationError("connection", problem, { cause: error });
  }
}
