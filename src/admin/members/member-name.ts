/** The display name of a member. */
import { hexId } from "../../base/text/format-numbers.js";

/** Returns the member's name, or its ID in hex if it has no name. A member has no name until it first starts. */
export function memberName({ name, id }: { readonly name: string; readonly id: bigint }): string {
  return name === "" ? hexId(id) : name;
}
