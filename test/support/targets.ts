/** The servers that the conformance suite runs against: litecd and a real etcd. */
import { etcdIn, litecd, Member, type Program, residentLitecd } from "./member.js";
import { realEtcdDirectory } from "./real-etcd.js";
import { underTest } from "./settings.js";

/** Flags of etcd 3.7 without the dashes. */
export type Flags = Readonly<Record<string, string>>;

export interface TargetServer {
  /** "host:port" of gRPC and HTTP. */
  readonly endpoint: string;
  close(): Promise<void>;
}

export interface Target {
  readonly name: "litecd" | "etcd";
  /** Whether this is a real etcd 3.5, which differs in some details from the 3.7 behaviour that litecd implements. */
  readonly isEtcd35: boolean;
  /** Starts a server. Set `brief` if it serves a single test that does not need a separate process. */
  start(flags?: Flags, brief?: boolean): Promise<TargetServer>;
}

export const litecdTarget: Target = {
  name: "litecd",
  isEtcd35: false,
  start: (flags = {}, brief = false) => startMember(brief ? residentLitecd : litecd, toArgs(flags)),
};

export const etcdTarget: Target = {
  name: "etcd",
  isEtcd35: true,
  start: (flags = {}) => {
    const all = Object.entries({ ...quickTicks, ...flags });
    const known = Object.fromEntries(all.map(([name, value]) => [oldName(name), value]));
    return startMember(etcdIn(realEtcdDirectory), ["--unsafe-no-fsync", ...toArgs(known)]);
  },
};

export const targets: readonly Target[] = underTest([litecdTarget, etcdTarget]);

function toArgs(flags: Flags): string[] {
  return Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
}

async function startMember(program: Program, flags: readonly string[]): Promise<TargetServer> {
  const member = await Member.create(program, flags);
  try {
    await member.start();
  } catch (error) {
    await member.dispose();
    throw error;
  }
  return { endpoint: member.endpoint, close: () => member.dispose() };
}

/** Short Raft timeouts, so that a real etcd elects itself in a fraction of a second. Tests of lease timing override them. */
const quickTicks: Flags = { "heartbeat-interval": "10", "election-timeout": "100" };

/** Returns the etcd 3.5 name of a flag. Some flags of 3.7 have the prefix `experimental-` there. */
function oldName(flag: string): string {
  return flag === "watch-progress-notify-interval" ? `experimental-${flag}` : flag;
}
