/** Conformance: watch progress requests and periodic progress notifications. */

import { expect } from "vitest";
import { conformance } from "../harness.js";
import { getHeader } from "../message-builders.js";

const STREAM_ID = -1n;

conformance("Watch progress request", (test) => {
  test("returns one message with ID -1, the current revision and no events", async (t) => {
    const watch = await t.watch();
    await t.put("other");
    await watch.next();
    watch.requestProgress();
    const progress = await watch.next();
    expect(progress).toMatchObject({ watchId: STREAM_ID, created: false, canceled: false, events: [] });
    expect(t.since(getHeader(progress).revision)).toBe(1);
  });

  test("returns one message for the whole stream, regardless of the number of watchers", async (t) => {
    const watch = t.watchStream();
    for (let index = 0; index < 5; index += 1) await watch.create({ key: t.key(`k${index}`) });
    watch.requestProgress();
    expect((await watch.next()).watchId).toBe(STREAM_ID);
    await t.put("k3");
    expect(await watch.next()).toMatchObject({ watchId: 3n, events: { length: 1 } });
  });

  test("the revision includes writes outside the watched keys", async (t) => {
    const watch = await t.watch({ key: t.key("mine"), rangeEnd: new Uint8Array(0) });
    await t.putAll("a", "b", "c");
    watch.requestProgress();
    expect(t.since(getHeader(await watch.next()).revision)).toBe(3);
  });

  test("gets no response on a stream without watchers", async (t) => {
    const watch = t.watchStream();
    watch.requestProgress();
    await watch.create(t.everything);
    watch.requestProgress();
    await t.put("a", "v");
    const messages = await watch.take(2);
    expect(new Set(messages.map(({ watchId }) => watchId))).toEqual(new Set([STREAM_ID, 0n]));
  });

  test("gets no response while a watcher has a future start revision", async (t) => {
    const watch = t.watchStream();
    await watch.create(t.everything);
    await watch.create({ ...t.everything, startRevision: t.base + 100n });
    watch.requestProgress();
    watch.cancel(1n);
    expect(await watch.next()).toMatchObject({ watchId: 1n, canceled: true });
    watch.requestProgress();
    expect((await watch.next()).watchId).toBe(STREAM_ID);
  });

  test("gets no response after all watchers were canceled", async (t) => {
    const watch = await t.watch();
    watch.cancel(0n);
    await watch.next();
    watch.requestProgress();
    await watch.create(t.everything);
    await t.put("a", "v");
    expect(await watch.next()).toMatchObject({ watchId: 1n, events: { length: 1 } });
  });

  test("gets a response once an unsynced watcher without matching events has caught up", async (t) => {
    await t.putAll("a", "b", "c");
    const watch = await t.watch({ key: t.key("quiet"), rangeEnd: new Uint8Array(0), startRevision: t.base + 1n });
    // A progress request is dropped while the watcher is catching up, so repeat it.
    const first = watch.next();
    let hasResponded = false;
    void first.finally(() => {
      hasResponded = true;
    });
    await t.eventually(async () => {
      watch.requestProgress();
      expect(hasResponded).toBe(true);
    });
    const progress = await first;
    expect([progress.watchId, t.since(getHeader(progress).revision)]).toEqual([STREAM_ID, 3]);
  });

  test("progress never overtakes an event", async (t) => {
    const watch = await t.watch();
    const writing = Promise.all(Array.from({ length: 300 }, (_, index) => t.put(`k${index % 10}`, String(index))));
    for (let index = 0; index < 30; index += 1) watch.requestProgress();
    let seen = t.base;
    let progressed = t.base;
    while (seen < t.base + 300n) {
      const message = await watch.next();
      if (message.watchId === STREAM_ID) {
        progressed = getHeader(message).revision;
        // Every revision in this test has an event, so all events up to the progress revision must have arrived.
        expect(seen).toBe(progressed);
      }
      for (const { kv } of message.events) {
        expect(kv?.modRevision).toBeGreaterThan(progressed);
        seen = kv?.modRevision ?? seen;
      }
    }
    await writing;
  });
});

conformance(
  "Watch progress notifications",
  (test) => {
    test("progress_notify sends the current revision with the watcher's own ID", async (t) => {
      const watch = t.watchStream();
      await watch.create({ ...t.everything, progressNotify: true, watchId: 6 });
      const progress = await watch.next();
      expect(progress).toMatchObject({ watchId: 6n, events: [], created: false, canceled: false });
      expect(getHeader(progress).revision).toBe(t.base);
    });

    test("repeat at the interval", async (t) => {
      const watch = await t.watch({ progressNotify: true });
      const [first, second] = await watch.take(2);
      expect([first?.watchId, second?.watchId]).toEqual([0n, 0n]);
    });

    test("follow the store's revision", async (t) => {
      const watch = await t.watch({ key: t.key("mine"), rangeEnd: new Uint8Array(0), progressNotify: true });
      await t.putAll("a", "b");
      const deadline = performance.now() + 15_000;
      let revision = 0n;
      while (revision < t.base + 2n && performance.now() < deadline) revision = getHeader(await watch.next()).revision;
      expect(revision).toBe(t.base + 2n);
    });

    test("are not sent to a watcher without progress_notify", async (t) => {
      const watch = t.watchStream();
      await watch.create({ ...t.everything, watchId: 1 });
      await watch.create({ ...t.everything, watchId: 2, progressNotify: true });
      const messages = await watch.take(3);
      expect(messages.map(({ watchId }) => watchId)).toEqual([2n, 2n, 2n]);
    });

    test("are not sent to a watcher with a future start revision", async (t) => {
      const watch = t.watchStream();
      await watch.create({ ...t.everything, watchId: 1, progressNotify: true, startRevision: t.base + 100n });
      await watch.create({ ...t.everything, watchId: 2, progressNotify: true });
      const messages = await watch.take(3);
      expect(messages.map(({ watchId }) => watchId)).toEqual([2n, 2n, 2n]);
    });

    test("have at least the revision of the preceding event", async (t) => {
      const watch = await t.watch({ progressNotify: true });
      await t.put("a", "v");
      const messages = [await watch.next()];
      while (messages.at(-1)?.events.length === 0) messages.push(await watch.next());
      const event = messages.at(-1);
      const progress = await watch.next();
      expect(progress.events).toEqual([]);
      expect(getHeader(progress).revision).toBeGreaterThanOrEqual(event?.events[0]?.kv?.modRevision ?? 0n);
    });
  },
  { "watch-progress-notify-interval": "150ms" },
);
