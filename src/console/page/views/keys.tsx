/** The Keys view: the tree or search results on one side, and the selected key or prefix on the other. Small screens show one pane. */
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
  /** The key that the user is about to create. */
  const [fresh, setFresh] = useState("");
  const forest = useForest();
  const { pane, detail, browse, enter, back } = usePanes(place);
  const isKey = place.name !== "" && place.kind === "key";
  const choosing: Choosing = { place, onBrowse: browse, onEnter: enter };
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
        <section ref={detail} tabIndex={-1} aria-label={isKey ? "Key details" : "Prefix details"}>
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

/** Links to other keys that have unsaved edits. */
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

/** Preloads the editor after the first render. */
function Preload(): JSX.Element {
  useEditor();
  return <></>;
}

/** Tracks which pane a small screen shows, and manages the focus. */
function usePanes(place: Place) {
  /** The URL fragment for which the tree pane is shown. */
  const [treeAt, setTreeAt] = useState(addressOf(keyPlace("")));
  const detail = useRef<HTMLElement>(null);
  const [wish, setWish] = useState<{ readonly focus: "tree" | "detail" }>();
  const pane = treeAt === addressOf(place) ? "tree" : "detail";
  // Focus after rendering, since a hidden element cannot take the focus.
  useLayoutEffect(() => {
    if (wish?.focus === "detail") detail.current?.focus();
    if (wish?.focus === "tree") document.querySelector<HTMLElement>(".side .list")?.focus();
  }, [wish]);
  // If the link that led here was unmounted, move the focus. Keyboard navigation would otherwise restart at the top of the page.
  const first = useRef(place);
  useEffect(() => {
    if (place !== first.current && document.activeElement === document.body) detail.current?.focus();
  }, [place]);
  /** Selects a key or prefix, and stays in the tree pane. */
  const browse = (part: Part, how?: "push" | "replace"): void => {
    setTreeAt(addressOf(partPlace(part)));
    go(partPlace(part), how);
  };
  /** Selects a key or prefix, and opens the detail pane. After a click the focus stays in the tree, so the arrow keys still work. */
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
