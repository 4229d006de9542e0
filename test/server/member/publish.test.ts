/** How a member publishes its name and client URLs. */
import { expect, it } from "vitest";
import { status, WireError } from "../../../proto/status.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { publish } from "../../../src/server/member/assemble.js";
import type { CommandBody } from "../../../src/server/state/types.js";

const name = "one";
const clientUrls = ["http://h:1"];

/**
 * Creates a fake replica that records its calls and fails the first `failures` of them. Its state has this member as `knownName`, or not at
 * all if that is undefined.
 */
function setUp(knownName: string | undefined, failures = 0) {
  const calls: string[] = [];
  const attempt = async (what: string): Promise<never> => {
    calls.push(what);
    if (calls.length <= failures) throw new WireError(status.Timeout);
    return undefined as never;
  };
  const replica = {
    status: () => ({ memberId: 7n }),
    state: { members: () => (knownName === undefined ? [] : [{ id: 7n, name: knownName, clientUrls }]) },
    linearizableRead: () => attempt("read"),
    propose: ({ $case, value }: CommandBody) => attempt(`${$case} ${JSON.stringify((value as { name: string }).name)}`),
  };
  const stopping = new AbortController();
  const options = { replica: replica as never, clock: systemClock, logger: silentLogger, name, clientUrls };
  return { calls, stopping, publish: () => publish({ ...options, signal: stopping.signal }) };
}

it("proposes its name only after a read has given it a durable entry, and retries until the proposal succeeds", async () => {
  const member = setUp("", 2);
  await member.publish();
  expect(member.calls).toEqual(["read", "read", "read", 'memberPublish "one"']);
});

it("only checks for a quorum if it has already been published", async () => {
  const member = setUp(name);
  await member.publish();
  expect(member.calls).toEqual(["read"]);
});

it("waits for the state before publishing if it is joining", async () => {
  const member = setUp(undefined);
  await member.publish();
  expect(member.calls).toEqual(["read", 'memberPublish "one"']);
});

it("fails with the abort reason when it is stopped", async () => {
  const member = setUp("", Infinity);
  const published = member.publish();
  member.stopping.abort(new Error("enough"));
  await expect(published).rejects.toThrow("enough");
});
