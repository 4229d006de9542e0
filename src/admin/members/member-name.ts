/** The display name of a member. */
import { hexId } from "../../base/format-numbers.js";

/** A member that has never started has no name, so its ID is used. */
export function memberName({ name, id }: { readonly name: string; readonly id: bigint }): string {
  return name === "" ? hexId(id) : name;
}
