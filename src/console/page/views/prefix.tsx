/** The panel for a prefix, or for all keys if nothing is selected: its contents, its changes and its actions. */

import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { ConfirmDialog, NameField, useWork } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { Breadcrumbs } from "../controls/names.js";
import { Switch } from "../controls/switch.js";
import { counted, printable, size } from "../format.js";
import { useAbout, usePast, useRequest } from "../hooks.js";
import type { KeyTree } from "../key-tree.js";
import { keyRoute, navigate } from "../route.js";
import { PartActions, SelectionActions } from "./actions.js";
import { ChangeList } from "./changes.js";
import { Star } from "./favourites.js";
import { Listing, type Selection } from "./listing.js";
import { ComparisonPanel } from "./past-revision.js";
import { SpacePanel } from "./space.js";

interface PanelProps {
  readonly prefix: string;
  readonly tree: KeyTree;
  /** Called with the name of a key to create, before the page navigates to that key. */
  readonly onNew: (name: string) => void;
}

export function PrefixPanel({ prefix, tree, onNew }: PanelProps): JSX.Element {
  const { canWrite } = useAbout();
  const { past } = usePast();
  const part = { kind: "prefix", name: prefix } as const;
  const granted = useRequest("rights", canWrite || past?.canRevert === true ? part : undefined).response?.writes;
  const writes = canWrite ? (granted ?? "none") : "none";
  const changes = past === undefined ? "Latest changes" : "Changed since";
  const [mode, setMode] = useState<"Contents" | "Space" | typeof changes>(past === undefined ? "Contents" : changes);
  const [selection, select] = useState<Selection>(new Map());
  return (
    <article class={mode === "Contents" ? "filling" : ""}>
      <div class="title">
        <Breadcrumbs part={part} />
        {prefix !== "" && <Star part={part} />}
        <div class="tools">
          {writes !== "none" && <NewKey prefix={prefix} onNew={onNew} />}
          <PartActions part={part} writes={writes} exists />
        </div>
      </div>
      <PrefixSummary prefix={prefix} tree={tree} />
      <div class="toolbar">
        <Switch label="View mode" modes={["Contents", changes, "Space"]} mode={mode} onMode={setMode} />
        {mode === "Contents" && (
          <SelectionActions
            prefix={prefix}
            parts={[...selection.values()]}
            canWrite={writes !== "none"}
            onDone={() => select(new Map())}
          />
        )}
      </div>
      {mode === "Contents" && <Listing prefix={prefix} tree={tree} selection={selection} onSelect={select} />}
      {mode === "Space" && <SpacePanel prefix={prefix} />}
      {mode === "Latest changes" && <ChangeList prefix={prefix} />}
      {mode === "Changed since" && past !== undefined && (
        <ComparisonPanel prefix={prefix} past={past} mayWrite={granted !== "none"} />
      )}
    </article>
  );
}

function PrefixSummary({ prefix, tree }: Omit<PanelProps, "onNew">): JSX.Element {
  const { limits } = useAbout();
  const level = tree.getLevel(prefix);
  const bytes = useMemo(() => {
    return (
      level?.measuring === "done" &&
      level.head.branches.reduce((sum, one) => sum + (tree.getBytes(prefix, one) ?? 0), 0)
    );
  }, [level, tree.versions.sizes]);
  return (
    <p class="facts">
      <span>
        {level?.isRead === true
          ? `${level.head.next === undefined ? "" : "more than "}${counted(level.keys, "key")}`
          : tree.problem === "" && "Reading …"}
      </span>
      {bytes !== false && <span>{size(bytes)}</span>}
      {prefix === "" && limits !== undefined && (
        <span>You may read {limits.length === 0 ? "nothing" : limits.map(printable).join(", ")}.</span>
      )}
    </p>
  );
}

/** Asks for a name and navigates to that key, where the user can create it. */
function NewKey({ prefix, onNew }: Pick<PanelProps, "prefix" | "onNew">): JSX.Element {
  const [name, setName] = useState<string>();
  const work = useWork();
  const openKey = async (): Promise<void> => {
    setName(undefined);
    onNew(name ?? "");
    navigate(keyRoute(name ?? ""));
  };
  const action = { words: "Continue", variant: "main", act: name ? openKey : undefined } as const;
  return (
    <>
      <button type="button" onClick={() => setName(prefix)}>
        <Icon name="plus" /> New key
      </button>
      {name !== undefined && (
        <ConfirmDialog title="New key" action={action} work={work} onClose={() => setName(undefined)}>
          <NameField text={name} onText={setName}>
            Key name
          </NameField>
        </ConfirmDialog>
      )}
    </>
  );
}
