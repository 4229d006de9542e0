/** Versions relative to the current member version, so that tests need no change when it is bumped. */
import { memberVersion } from "../../src/base/versions.js";

/** Returns the version `distance` minor versions after the current one, or before it if negative, as x.y.0. */
export function memberVersionAt(distance: number): string {
  const [major, minor] = memberVersion.split(".");
  return `${major}.${Number(minor) + distance}.0`;
}
