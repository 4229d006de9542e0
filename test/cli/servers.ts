/** The server programs that commands are tested against. */
import { etcdIn, type Program, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { underTest } from "../support/settings.js";

export interface ServerTarget {
  readonly name: string;
  readonly program: Program;
}

export const serverTargets: readonly ServerTarget[] = underTest([
  { name: "litecd", program: residentLitecd },
  { name: "etcd", program: etcdIn(realEtcdDirectory) },
]);
