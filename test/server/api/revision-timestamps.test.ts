/** The revision timestamp service: request validation and responses. */
import { afterEach, describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { serverCaller } from "../../../src/server/state/auth/auth-types.js";
import { useFixtures } from "./fixture.js";
import { bytes, like, put } from "./wire.js";

const openFixture = useFixtures(afterEach);
const newYear = 1_798_761_600n;
const all = { key: bytes("\0"), rangeEnd: bytes("\0") };

async function openWithTimestamps() {
  const fixture = openFixture();
  const mark = (seconds: bigint) =>
    fixture.replica.propose({ $case: "timeMark", value: { seconds } }, { caller: serverCaller });
  await mark(newYear);
  await fixture.services.kv.put(put("a"), fixture.context());
  await mark(newYear + 5n);
  await fixture.services.kv.put(put("b"), fixture.context());
  return fixture;
}

describe("the revision at a time", () => {
  it("is the latest revision at that time, or 0 before the earliest timestamp", async () => {
    const { services, context, replica } = await openWithTimestamps();
    const at = async (seconds: bigint) => {
      const { revision, uncertain, earliestSeconds } = await services.times.revisionAt({ seconds }, context());
      return [revision, uncertain, earliestSeconds - newYear];
    };
    expect(await at(newYear - 1n)).toEqual([0n, false, 0n]);
    expect(await at(newYear + 4n)).toEqual([2n, false, 0n]);
    expect(await at(newYear + 5n)).toEqual([3n, false, 0n]);
    expect(replica.barriers).toBe(3);
  });

  it("accepts any seconds, and milliseconds up to 999", async () => {
    const { services, context } = await openWithTimestamps();
    const at = (seconds: bigint, milliseconds: number) =>
      services.times.revisionAt({ seconds, milliseconds }, context());
    expect([(await at(-(2n ** 63n), 0)).revision, (await at(2n ** 63n - 1n, 999)).revision]).toEqual([0n, 3n]);
    await expect(at(newYear, 1000)).rejects.toThrow("invalid milliseconds 1000");
  });
});

describe("revision timestamps", () => {
  it("are returned in request order, omitting revisions that changed no key in the range", async () => {
    const { services, context } = await openWithTimestamps();
    const { moments, header } = await services.times.moments({ ...all, revisions: [3n, 9n, 2n] }, context());
    expect(moments).toEqual([
      { revision: 3n, seconds: newYear + 5n, uncertain: false, user: "", lease: 0n },
      { revision: 2n, seconds: newYear, uncertain: false, user: "", lease: 0n },
    ]);
    expect(header?.revision).toBe(3n);
    const ofA = await services.times.moments({ key: bytes("a"), rangeEnd: bytes(""), revisions: [2n, 3n] }, context());
    expect(ofA.moments.map(({ revision }) => revision)).toEqual([2n]);
  });

  it("are omitted for revisions that cannot exist", async () => {
    const { services, context } = await openWithTimestamps();
    const revisions = [-(2n ** 63n), -(2n ** 44n), -1n, 0n, 2n ** 43n, 2n ** 63n - 1n];
    expect((await services.times.moments({ ...all, revisions }, context())).moments).toEqual([]);
  });

  it("require a key, and are limited to 1000 revisions per request", async () => {
    const { services, context } = await openWithTimestamps();
    const none = { key: bytes(""), rangeEnd: bytes(""), revisions: [2n] };
    await expect(services.times.moments(none, context())).rejects.toMatchObject(like(status.EmptyKey));
    const revisions = Array.from({ length: 1001 }, () => 2n);
    await expect(services.times.moments({ ...all, revisions }, context())).rejects.toMatchObject({
      message: "litecd: too many revisions in one request: 1001, the maximum is 1000",
    });
  });
});
