/** The permissions and the login of the console's user, which can change while the console runs. */
import { isDeepStrictEqual } from "node:util";
import type { ConnectedCluster } from "../../admin/connected-cluster.js";
import { type Grants, readGrants } from "../../admin/keys/readable-keys.js";
import { isEtcdError } from "../../client/index.js";
import { describeError, isLoginFailure } from "./request-context.js";

const timeoutMs = 2_000;

export class Permissions {
  grants: Grants;
  /** Increases with each change of `grants`. */
  version = 0;
  /** Why the cluster rejects the login, if it does. */
  loginProblem: string | undefined;
  private readonly cluster: ConnectedCluster;
  private readAtMs = -Infinity;
  private reading: Promise<void> | undefined;

  constructor(cluster: ConnectedCluster, grants: Grants) {
    this.cluster = cluster;
    this.grants = grants;
  }

  /** Reads the permissions if they are older than `ageMsMax`. That needs a quorum, so the last ones stay in effect during an outage. */
  async refresh(ageMsMax: number): Promise<void> {
    if (performance.now() - this.readAtMs >= ageMsMax)
      this.reading ??= this.read().finally(() => (this.reading = undefined));
    await this.reading;
  }

  private async read(): Promise<void> {
    try {
      const grants = await readGrants(this.cluster, { timeoutMs });
      if (!isDeepStrictEqual(grants, this.grants) || this.loginProblem !== undefined) this.version++;
      [this.grants, this.loginProblem] = [grants, undefined];
    } catch (error) {
      if (!isEtcdError(error)) throw error;
      if (isLoginFailure(error)) this.loginProblem = describeError(error);
    }
    this.readAtMs = performance.now();
  }
}
