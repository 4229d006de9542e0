/** The user's favourite keys and prefixes: the star button and the list of shortcuts. */
import { createContext, type JSX } from "preact";
import { useContext, useMemo, useState } from "preact/hooks";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import type { ApiRequest, PartList } from "../../messages.js";
import { callApi } from "../api-client.js";
import { ErrorMessage } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { Name } from "../controls/names.js";
import { notifyFailure } from "../controls/notices.js";
import { useRequest } from "../hooks.js";
import { isSameEntry } from "../key-tree-level.js";
import type { NavigationProps } from "./tree.js";

interface FavouritesState extends PartList {
  readonly problem: string;
  readonly change: (request: ApiRequest<"favourites">) => void;
}

export const FavouritesContext = createContext<FavouritesState>({ parts: [], problem: "", change: () => undefined });

export function useFavourites(): FavouritesState {
  const { response, problem } = useRequest("favourites", {});
  const [changed, setChanged] = useState<PartList>();
  return useMemo(() => {
    const change: FavouritesState["change"] = (request) =>
      void callApi("favourites", request).then(setChanged, notifyFailure);
    return { parts: (changed ?? response)?.parts ?? [], problem, change };
  }, [response, problem, changed]);
}

export function Star({ part }: { readonly part: KeyPart }): JSX.Element {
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

export function Favourites({ onEnter }: Pick<NavigationProps, "onEnter">): JSX.Element {
  const { parts, problem } = useContext(FavouritesContext);
  if (parts.length === 0) return <ErrorMessage text={problem} />;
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
