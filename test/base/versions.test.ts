/** Mapping between the versions that members use among themselves and the versions that clients see. */
import { expect, it } from "vitest";
import {
  memberVersion,
  parseMinor,
  serverVersion,
  storageVersionFor,
  versionForClients,
  versionFromClient,
} from "../../src/base/versions.js";
import { memberVersionAt } from "../support/versions.js";

it("uses the same major version for members and clients, and patch 0 for members", () => {
  expect(parseMinor(memberVersion)?.major).toBe(parseMinor(serverVersion)?.major);
  expect(memberVersion).toMatch(/^\d+\.\d+\.0$/);
});

it.each([
  [0, "3.7.0"],
  [-1, "3.6.0"],
  [1, "3.8.0"],
])("maps a member version %i minor versions from ours to client version %s", (distance, clients) => {
  expect(versionForClients(memberVersionAt(distance))).toBe(clients);
  expect(versionFromClient(clients)).toBe(memberVersionAt(distance));
});

it("accepts a client's version in every format that etcd accepts", () => {
  const before = memberVersionAt(-1);
  expect(["3.6", "3.6.0", "3.6.5-rc.1", "3.6.2+build"].map(versionFromClient)).toEqual([
    before,
    before,
    before,
    before,
  ]);
  for (const text of ["", "3", "v3.6", "3.6.", "3.x"]) expect(versionFromClient(text)).toBeUndefined();
});

it("maps an undefined version to undefined", () => {
  expect(versionForClients(undefined)).toBeUndefined();
});

it("reports the cluster version as the storage version, capped at this server's version", () => {
  const agreed = [undefined, memberVersionAt(-1), memberVersionAt(0), memberVersionAt(1)];
  expect(agreed.map(storageVersionFor)).toEqual(["3.7.0", "3.6.0", "3.7.0", "3.7.0"]);
});
