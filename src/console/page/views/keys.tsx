/** The Keys view: the tree or search results on one side, and the selected key or prefix on the other. Small screens show one pane. */
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import { Icon } from "../controls/icon.js";
import { Name } from "../controls/names.js";
import { drafts } from "../drafts.js";
import { liveUpdates, useAbout, useChannel, usePast } from "../hooks.js";
import { KeyTree } from "../key-tree.js";
import { keyRoute, navigate, partRoute, type Route, routeHash } from "../route.js";
import { useEditor } from "../value.js";
import { Favourites, FavouritesContext, useFavourites } from "./favourites.js";
import { KeyPanel } from "./key.js";
import { PastBar, TimePicker } from "./past-revision.js";
import { PrefixPanel } from "./prefix.js";
import { SearchBox, SearchResults } from "./search.js";
import { type NavigationProps, TreePanel } from "./tree.js";

interface ViewProps {
  readonly route: Route;
  readonly isHidden: boolean;
}

export function KeysView({ route, isHidden }: ViewProps): JSX.Element {
  const [text, setText] = useState("");
  /** The key that the user is about to create. */
  const [newKey, setNewKey] = useState("");
  const tree = useKeyTree();
  const { pane, detail, browse, enter, back } = usePanes(route);
  const isKey = route.name !== "" && route.kind === "key";
  const navigation: NavigationProps = { route, onBrowse: browse, onEnter: enter };
  return (
    <main class={`keys shows-${pane}`} hidden={isHidden}>
      <FavouritesContext.Provider value={useFavourites()}>
        <PastBar />
        <div class="side" role="navigation" aria-label="Keys">
          <h1 class="narrow unseen">Keys</h1>
          <TimePicker>
            <SearchBox text={text} onText={setText} onShortcut={() => browse(route)} />
          </TimePicker>
          {text.trim() !== "" && <SearchResults text={text.trim()} {...navigation} />}
          <div class="panel" hidden={text.trim() !== ""}>
            <TreePanel tree={tree} isHidden={text.trim() !== ""} {...navigation} />
            <Favourites onEnter={enter} />
          </div>
          <Unsaved except={isKey ? route.name : ""} onEnter={enter} />
        </div>
        <section ref={detail} tabIndex={-1} aria-label={isKey ? "Key details" : "Prefix details"}>
          <button type="button" class="back quiet" onClick={back}>
            <Icon name="back" /> Back to the tree
          </button>
          {isKey ? (
            <KeyPanel key={route.name} name={route.name} isNew={route.name === newKey} />
          ) : (
            <PrefixPanel key={route.name} prefix={route.name} tree={tree} onNew={setNewKey} />
          )}
        </section>
        {tree.getLevel("")?.isRead === true && <Preload />}
      </FavouritesContext.Provider>
    </main>
  );
}

/** Links to other keys that have unsaved edits. */
function Unsaved({ except, onEnter }: Pick<NavigationProps, "onEnter"> & { readonly except: string }): JSX.Element {
  const keys = drafts.modifiedKeys().filter((key) => key !== except);
  if (keys.length === 0) return <></>;
  return (
    <div class="shortcuts">
      {keys.map((key) => (
        <button type="button" key={key} onClick={() => onEnter(keyRoute(key), "keyboard")}>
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
function usePanes(route: Route) {
  /** The URL fragment for which a small screen shows the tree pane. For any other fragment, it shows the detail pane. */
  const [treeAt, setTreeAt] = useState(routeHash(keyRoute("")));
  const detail = useRef<HTMLElement>(null);
  const [focusRequest, setFocusRequest] = useState<{ readonly focus: "tree" | "detail" }>();
  const pane = treeAt === routeHash(route) ? "tree" : "detail";
  // Focus after rendering, since a hidden element cannot take the focus.
  useLayoutEffect(() => {
    if (focusRequest?.focus === "detail") detail.current?.focus();
    if (focusRequest?.focus === "tree") document.querySelector<HTMLElement>(".side .list")?.focus();
  }, [focusRequest]);
  // If the clicked link was unmounted by the navigation, focus the detail pane. Keyboard navigation would otherwise restart at the top of
  // the page.
  const first = useRef(route);
  useEffect(() => {
    if (route !== first.current && document.activeElement === document.body) detail.current?.focus();
  }, [route]);
  /** Selects a key or prefix, and stays in the tree pane. */
  const browse = (part: KeyPart, how?: "push" | "replace"): void => {
    setTreeAt(routeHash(partRoute(part)));
    navigate(partRoute(part), how);
  };
  /** Selects a key or prefix, and opens the detail pane. After a click the focus stays in the tree, so the arrow keys still work. */
  const enter = (part: KeyPart, by: "keyboard" | "pointer"): void => {
    if (treeAt === routeHash(partRoute(part))) setTreeAt("");
    navigate(partRoute(part));
    if (by === "keyboard") setFocusRequest({ focus: "detail" });
  };
  const back = (): void => {
    setTreeAt(routeHash(route));
    setFocusRequest({ focus: "tree" });
  };
  return { pane, detail, browse, enter, back };
}

function useKeyTree(): KeyTree {
  const { separator } = useAbout();
  const past = usePast().past?.revision;
  const [, rerender] = useState({});
  const [tree, abort] = useMemo(() => {
    const controller = new AbortController();
    return [new KeyTree({ separator, past }, () => rerender({}), controller.signal), controller] as const;
  }, [separator, past]);
  useEffect(() => () => abort.abort(), [abort]);
  useChannel(liveUpdates, ({ events, isWhole }) => {
    if (past !== undefined) return;
    if (isWhole) tree.apply(events);
    else tree.scheduleReload();
  });
  return tree;
}
