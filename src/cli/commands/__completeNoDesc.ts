/** `__completeNoDesc`: like `__complete`, without the descriptions of the candidates. */
import Complete from "./__complete.js";

export default class CompleteNoDesc extends Complete {
  protected override readonly output = "words";
}
