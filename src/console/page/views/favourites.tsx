/** The user's favourite keys and prefixes: the star button and the list of shortcuts. */
import { createContext, type JSX } from "preact";
import { useContext, useMemo, useState } from "preact/hooks";
import type { Part } from "../../../base/key-parts.js";
import type { Asked, Chosen } from "../../messages.js";
import { Icon } from "../controls/icon.js";
import { Name } from "../controls/names.js";
import { notifyFailure } from "../controls/notices.js";
import { Problem } from "../controls/question.js";
import { useAnswer } from "../hooks.js";
import { ask } from "../host.js";
import { isSameEntry } from "../level.js";
import type { Choosing } from "./tree.js";

interface Marked extends Chosen {
  readonly problem: string;
  readonly change: (asked: Asked<"favourites">) => void;
}

export const FavouritesContext = createContext<Marked>({ parts: [], problem: "", change: () => undefined });

export function useFavourites(): Marked {
  const { answer, problem } = useAnswer("favourites", {});
  const [changed, setChanged] = useState<Chosen>();
  return useMemo(() => {
    const change: Marked["change"] = (asked) => void ask("favourites", asked).then(setChanged, notifyFailure);
    return { parts: (changed ?? answer)?.parts ?? [], problem, change };
  }, [answer, problem, changed]);
}

export function Star({ part }: { readonly part: Part }): JSX.Element {
  const { parts, change } = useContext(FavouritesContext);
  const isMarked = parts.some((one) => isSameEntry(one, part));
  return (
    <button
      type="button"
      class="sign"
      aria-label="Favourite"
      title="Favourite"
      aria-pressed={isMarked}
      onClick={() => change(isMarked ? { remove: part } : { add: part })}
    >
      <Icon name="star" />
    </button>
  );
}

export function Favourites({ onEnter }: Pick<Choosing, "onEnter">): JSX.Element {
  const { parts, problem } = useContext(FavouritesContext);
  if (parts.length === 0) return <Problem text={problem} />;
  return (
    <div class="shortcuts" role="group" aria-label="Favourites">
      {parts.map((part) => (
        <button
          type="button"
          key={part.kind + part.name}
          onClick={({ detail }) => onEnter(part, detail === 0 ? "keyboard" : "pointer")}
        >
          <Icon name="star" />
          <Name text={part.name} />
        </button>
      ))}
    </div>
  );
}
