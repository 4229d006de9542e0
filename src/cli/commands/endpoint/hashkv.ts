/** `endpoint hashkv`: prints a hash of each member's key history. */

import { BaseCommand, type Call } from "../../base-command.js";
import { atFlag, endpointFlags, integer } from "../../command-line/flags.js";
import type { Failure } from "../../failure.js";
import type { EndpointHash } from "../../output/results.js";
import { chosenEndpoints, proveEndpoint, reportEndpointFailure } from "../../session/each-endpoint.js";

export default class EndpointHashKv extends BaseCommand<typeof EndpointHashKv> {
  static override strict = true;
  static override summary = "Prints the KV history hash for each endpoint in --endpoints";
  static override isDestructive = false;
  static override flags = {
    ...endpointFlags,
    at: atFlag,
    rev: integer({ summary: "hash the history up to this revision; 0 is the latest" }),
  };

  protected async execute({ flags: { rev, at } }: Call<typeof EndpointHashKv>): Promise<void> {
    const resolveRevision = await this.revisionResolver({ revision: rev, at });
    await using session = await this.connect("endpointHash");
    const revision = await resolveRevision(session);
    const endpoints: EndpointHash[] = [];
    let failed: Failure | undefined;
    for (const endpoint of await chosenEndpoints(session)) {
      try {
        await proveEndpoint(session, endpoint);
        const options = session.at(endpoint, session.deadline());
        endpoints.push({ endpoint, hash: await session.raw.maintenance.hashKV({ revision }, options) });
      } catch (error) {
        failed = await reportEndpointFailure(session, `Failed to get the hash of endpoint ${endpoint}`, error);
      }
    }
    await session.print({ kind: "endpointHash", endpoints });
    if (failed !== undefined) throw failed;
  }
}
