/** The servers the SDK is tested against. */
import { etcdIn, litecd, type Program, residentLitecd } from "../support/member.js";
import { type RealEtcd, type RealEtcdOptions, realEtcdDirectory, startRealEtcd } from "../support/real-etcd.js";
import { underTest } from "../support/settings.js";

export interface TargetOptions extends RealEtcdOptions {
  /** For tests that kill or restart the server: it gets a process of its own. */
  readonly mortal?: true;
}

export interface SdkTarget {
  readonly name: "litecd" | "etcd";
  /** For clusters whose members are killed and cut off. */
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
