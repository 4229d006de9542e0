/** Tests the address book, which merges the peer URLs in the membership with those that inbound peers advertise. */
import { beforeEach, describe, expect, it } from "vitest";
import { AddressBook } from "../../../src/server/peer/transport.js";

describe("AddressBook", () => {
  let book: AddressBook;
  beforeEach(() => {
    book = new AddressBook();
    book.setMembers([{ id: 1n, peerUrls: ["http://one"] }]);
  });

  it("lists members at the URLs in the cluster membership", () => {
    expect(book.addresses()).toEqual([{ id: 1n, peerUrls: ["http://one"] }]);
    expect([book.isMember(1n), book.isMember(2n)]).toEqual([true, false]);
  });

  it("lists a non-member caller until it disconnects, without treating it as a member", () => {
    expect(book.recordCaller(2n, ["http://two"])).toBe(true);
    expect(book.recordCaller(2n, ["http://two"])).toBe(false);
    expect(book.addresses()).toContainEqual({ id: 2n, peerUrls: ["http://two"] });
    expect(book.isMember(2n)).toBe(false);
    expect(book.removeCaller(2n)).toBe(true);
    expect(book.addresses()).toEqual([{ id: 1n, peerUrls: ["http://one"] }]);
    expect(book.removeCaller(2n)).toBe(false);
  });

  it("lists both URLs of a member that moved, and drops the new URL when the member disconnects", () => {
    expect(book.recordCaller(1n, ["http://one"])).toBe(false);
    expect(book.recordCaller(1n, ["http://elsewhere"])).toBe(true);
    expect(book.addresses()).toEqual([{ id: 1n, peerUrls: ["http://one", "http://elsewhere"] }]);
    expect(book.removeCaller(1n)).toBe(false);
    expect(book.addresses()).toEqual([{ id: 1n, peerUrls: ["http://one"] }]);
  });

  it("keeps a single entry for a caller that becomes a member", () => {
    book.recordCaller(2n, ["http://two"]);
    book.setMembers([{ id: 2n, peerUrls: ["http://two"] }]);
    expect(book.addresses()).toEqual([{ id: 2n, peerUrls: ["http://two"] }]);
    expect(book.removeCaller(2n)).toBe(false);
    expect(book.addresses()).toHaveLength(1);
  });

  it("ignores a caller that advertises no URLs, and limits the number of unknown callers", () => {
    expect(book.recordCaller(2n, [])).toBe(false);
    for (let id = 100n; id < 200n; id++) book.recordCaller(id, [`http://${id}`]);
    expect(book.addresses()).toHaveLength(17);
    expect(book.recordCaller(1n, ["http://elsewhere"])).toBe(true);
  });
});
