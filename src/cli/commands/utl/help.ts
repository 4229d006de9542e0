/** `utl help`: prints the help of a `utl` command. */
import Help from "../help.js";

export default class UtlHelp extends Help {
  static override baseFlags = {};
}
