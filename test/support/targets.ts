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
  /** Whether this is a real etcd of the 3.5 series, which differs from our level (3.7) here and there. */
  readonly isEtcd35: boolean;
  /** `brief`: for one case, which does not ask for a process of its own. */
  start(flags?: Flags, brief?: boolean): Promise<TargetServer>;
}

export const litecdTarget: Target = {
  name: "litecd",
  isEtcd35: false,
  start: (flags = {}, brief = false) => startMember(brief ? residentLitecd : litecd, words(flags)),
};

export const etcdTarget: Target = {
  name: "etcd",
  isEtcd35: true,
  start: (flags = {}) => {
    const all = Object.entries({ ...quickTicks, ...flags });
    const known = Object.fromEntries(all.map(([name, value]) => [oldName(name), value]));
    return startMember(etcdIn(realEtcdDirectory), ["--unsafe-no-fsync", ...words(known)]);
  },
};

export const targets: readonly Target[] = underTest([litecdTarget, etcdTarget]);

function words(flags: Flags): string[] {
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

/** Ticks so short that a real etcd elects itself in a fraction of a second. Cases about lease time name their own. */
const quickTicks: Flags = { "heartbeat-interval": "10", "election-timeout": "100" };

/** 3.5 spells some flags of 3.7 with a prefix. */
function oldName(flag: string): string {
  return flag === "watch-progress-notify-interval" ? `experimental-${flag}` : flag;
}
