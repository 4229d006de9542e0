/** The view of keys: the tree or what a search finds, and beside it what is chosen. A small screen shows one of the two. */
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Part } from "../../../base/key-parts.js";
import { Icon } from "../controls/icon.js";
import { Name } from "../controls/names.js";
import { drafts } from "../drafts.js";
import { Forest } from "../forest.js";
import { news, useAbout, useChannel, usePast } from "../hooks.js";
import { addressOf, go, keyPlace, type Place, partPlace } from "../place.js";
import { useEditor } from "../value.js";
import { Favourites, FavouritesContext, useFavourites } from "./favourites.js";
import { KeyPanel } from "./key.js";
import { LookBack, PastBar } from "./past.js";
import { PrefixPanel } from "./prefix.js";
import { SearchBox, SearchResults } from "./search.js";
import { type Choosing, TreePanel } from "./tree.js";

interface ViewProps {
  readonly place: Place;
  readonly isHidden: boolean;
}

export function KeysView({ place, isHidden }: ViewProps): JSX.Element {
  const [text, setText] = useState("");
  /** The key that somebody has asked to create. */
  const [fresh, setFresh] = useState("");
  const forest = useForest();
  const { pane, detail, browse, enter, back } = usePanes(place);
  const isKey = place.name !== "" && place.kind === "key";
  const choosing = { place, onBrowse: browse, onEnter: enter };
  return (
    <main class={`keys shows-${pane}`} hidden={isHidden}>
      <FavouritesContext.Provider value={useFavourites()}>
        <PastBar />
        <div class="side" role="navigation" aria-label="Keys">
          <h1 class="narrow unseen">Keys</h1>
          <LookBack>
            <SearchBox text={text} onText={setText} onCall={() => browse(place)} />
          </LookBack>
          {text.trim() !== "" && <SearchResults text={text.trim()} {...choosing} />}
          <div class="panel" hidden={text.trim() !== ""}>
            <TreePanel forest={forest} isHidden={text.trim() !== ""} {...choosing} />
            <Favourites onEnter={enter} />
          </div>
          <Unsaved except={isKey ? place.name : ""} onEnter={enter} />
        </div>
        <section ref={detail} tabIndex={-1} aria-label={isKey ? "The key" : "What is below"}>
          <button type="button" class="back quiet" onClick={back}>
            <Icon name="back" /> Back to the tree
          </button>
          {isKey ? (
            <KeyPanel key={place.name} name={place.name} isNew={place.name === fresh} />
          ) : (
            <PrefixPanel key={place.name} prefix={place.name} forest={forest} onNew={setFresh} />
          )}
        </section>
        {forest.levelOf("")?.isRead === true && <Preload />}
      </FavouritesContext.Provider>
    </main>
  );
}

/** Leads back to what was typed for other keys. */
function Unsaved({ except, onEnter }: Pick<Choosing, "onEnter"> & { readonly except: string }): JSX.Element {
  const keys = drafts.typed().filter((key) => key !== except);
  if (keys.length === 0) return <></>;
  return (
    <div class="shortcuts">
      {keys.map((key) => (
        <button type="button" key={key} onClick={() => onEnter(keyPlace(key), "keyboard")}>
          <span class="badge warning">not saved</span> <Name text={key} />
        </button>
      ))}
    </div>
  );
}

/** Fetches the editor while somebody looks at the first view. */
function Preload(): JSX.Element {
  useEditor();
  return <></>;
}

/** Which of its two sides a small screen shows, and where the focus is. */
function usePanes(place: Place) {
  /** The address at which somebody is in the tree. */
  const [treeAt, setTreeAt] = useState(addressOf(keyPlace("")));
  const detail = useRef<HTMLElement>(null);
  const [wish, setWish] = useState<{ readonly focus: "tree" | "detail" }>();
  const pane = treeAt === addressOf(place) ? "tree" : "detail";
  // After it was drawn: what is hidden takes no focus.
  useLayoutEffect(() => {
    if (wish?.focus === "detail") detail.current?.focus();
    if (wish?.focus === "tree") document.querySelector<HTMLElement>(".side .list")?.focus();
  }, [wish]);
  // A link that has led here is gone, and the keyboard would have to begin at the top of the page.
  const first = useRef(place);
  useEffect(() => {
    if (place !== first.current && document.activeElement === document.body) detail.current?.focus();
  }, [place]);
  /** Chooses a part, and stays in the tree. */
  const browse = (part: Part, how?: "push" | "replace"): void => {
    setTreeAt(addressOf(partPlace(part)));
    go(partPlace(part), how);
  };
  /** Chooses a part and goes there. After a click the arrows still go through the tree. */
  const enter = (part: Part, by: "keyboard" | "pointer"): void => {
    if (treeAt === addressOf(partPlace(part))) setTreeAt("");
    go(partPlace(part));
    if (by === "keyboard") setWish({ focus: "detail" });
  };
  const back = (): void => {
    setTreeAt(addressOf(place));
    setWish({ focus: "tree" });
  };
  return { pane, detail, browse, enter, back };
}

function useForest(): Forest {
  const { separator } = useAbout();
  const past = usePast().past?.revision;
  const [, draw] = useState({});
  const [forest, abort] = useMemo(() => {
    const ending = new AbortController();
    return [new Forest({ separator, past }, () => draw({}), ending.signal), ending] as const;
  }, [separator, past]);
  useEffect(() => () => abort.abort(), [abort]);
  useChannel(news, ({ events, isWhole }) => {
    if (past !== undefined) return;
    if (isWhole) forest.apply(events);
    else forest.readAgain();
  });
  return forest;
}
