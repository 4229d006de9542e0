/** The servers the SDK is tested against. */
import { etcdIn, litecd, type Program, residentLitecd } from "../support/member.js";
import { type RealEtcd, type RealEtcdOptions, realEtcdDirectory, startRealEtcd } from "../support/real-etcd.js";
import { underTest } from "../support/settings.js";

export interface TargetOptions extends RealEtcdOptions {
  /** Runs the server in its own process, for tests that kill or restart it. */
  readonly mortal?: true;
}

export interface SdkTarget {
  readonly name: "litecd" | "etcd";
  /** The server program, for tests that build a cluster and kill or partition its members. */
  readonly program: Program;
  start(options?: TargetOptions): Promise<RealEtcd>;
}

export const targets: readonly SdkTarget[] = underTest<SdkTarget>([
  { name: "etcd", program: etcdIn(realEtcdDirectory), start: startRealEtcd },
  {
    name: "litecd",
    program: litecd,
    start: (options) => startRealEtcd({ ...options, program: options?.mortal ? litecd : residentLitecd }),
  },
]);
