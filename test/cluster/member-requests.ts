/** Shorthands for sending requests to the members of a cluster and matching their errors. */
import { vi } from "vitest";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import type { Member } from "../support/member.js";

/** Calls `use` with a temporary client of one member. */
export async function withClient<T>(member: Member, use: (client: RawClient) => Promise<T>): Promise<T> {
  const client = rawClient(member.endpoint);
  try {
    return await use(client);
  } finally {
    client.close();
  }
}

/** Waits until one of these members is the leader, and returns it. */
export function leaderAmong(members: readonly Member[]): Promise<Member> {
  const findLeader = async (): Promise<Member> => {
    for (const member of members) {
      const { header, leader } = await withClient(member, (t) => t.status({}, { timeoutMs: 2000 }));
      if (header?.memberId === leader) return member;
    }
    throw new Error("no leader");
  };
  return vi.waitFor(findLeader, { timeout: 10_000, interval: 50 });
}

/** Converts a status to the shape of a gRPC error, for `toMatchObject`. */
export function asRpcError({ code, message }: { readonly code: number; readonly message: string }): object {
  return { code, details: message };
}

export function errorDetails(error: { readonly details: string }): string {
  return error.details;
}
