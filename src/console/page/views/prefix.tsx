/** The panel for a prefix, or for all keys if nothing is selected: its contents, its changes and its actions. */
import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Icon } from "../controls/icon.js";
import { Trail } from "../controls/names.js";
import { NameField, Question, useWork } from "../controls/question.js";
import { Switch } from "../controls/switch.js";
import type { Forest } from "../forest.js";
import { useAbout, useAnswer, usePast } from "../hooks.js";
import { go, keyPlace } from "../place.js";
import { counted, plain, size } from "../words.js";
import { PartActions, SelectionActions } from "./actions.js";
import { ChangeList } from "./changes.js";
import { Star } from "./favourites.js";
import { Listing, type Selection } from "./listing.js";
import { ComparisonPanel } from "./past.js";

interface PanelProps {
  readonly prefix: string;
  readonly forest: Forest;
  /** Called with the name of a key to create, before the page navigates to that key. */
  readonly onNew: (name: string) => void;
}

export function PrefixPanel({ prefix, forest, onNew }: PanelProps): JSX.Element {
  const { canWrite } = useAbout();
  const { past } = usePast();
  const part = { kind: "prefix", name: prefix } as const;
  const granted = useAnswer("rights", canWrite || past?.canRevert === true ? part : undefined).answer?.writes;
  const writes = canWrite ? (granted ?? "none") : "none";
  const changes = past === undefined ? "Latest changes" : "Changed since";
  const [way, setWay] = useState<"Contents" | typeof changes>(past === undefined ? "Contents" : changes);
  const [selection, select] = useState<Selection>(new Map());
  return (
    <article class={way === "Contents" ? "filling" : ""}>
      <div class="title">
        <Trail part={part} />
        {prefix !== "" && <Star part={part} />}
        <div class="tools">
          {writes !== "none" && <NewKey prefix={prefix} onNew={onNew} />}
          <PartActions part={part} writes={writes} isThere />
        </div>
      </div>
      <Facts prefix={prefix} forest={forest} />
      <div class="toolbar">
        <Switch label="View mode" ways={["Contents", changes]} way={way} onWay={setWay} />
        {way === "Contents" && (
          <SelectionActions
            prefix={prefix}
            parts={[...selection.values()]}
            canWrite={writes !== "none"}
            onDone={() => select(new Map())}
          />
        )}
      </div>
      {way === "Contents" && <Listing prefix={prefix} forest={forest} selection={selection} onSelect={select} />}
      {way === "Latest changes" && <ChangeList below={prefix} isPaused={false} />}
      {way === "Changed since" && past !== undefined && (
        <ComparisonPanel prefix={prefix} past={past} mayWrite={granted !== "none"} />
      )}
    </article>
  );
}

function Facts({ prefix, forest }: Omit<PanelProps, "onNew">): JSX.Element {
  const { limits } = useAbout();
  const level = forest.levelOf(prefix);
  const bytes = useMemo(() => {
    return (
      level?.measuring === "done" &&
      level.head.branches.reduce((sum, one) => sum + (forest.bytesOf(prefix, one) ?? 0), 0)
    );
  }, [level, forest.versions.sizes]);
  return (
    <p class="facts">
      <span>
        {level?.isRead === true
          ? `${level.head.next === undefined ? "" : "more than "}${counted(level.keys, "key")}`
          : "Reading …"}
      </span>
      {bytes !== false && <span>{size(bytes)}</span>}
      {prefix === "" && limits !== undefined && (
        <span>You may read {limits.length === 0 ? "nothing" : limits.map(plain).join(", ")}.</span>
      )}
    </p>
  );
}

/** Asks for a name and navigates to that key, where the user can create it. */
function NewKey({ prefix, onNew }: Pick<PanelProps, "prefix" | "onNew">): JSX.Element {
  const [name, setName] = useState<string>();
  const work = useWork();
  const goOn = async (): Promise<void> => {
    setName(undefined);
    onNew(name ?? "");
    go(keyPlace(name ?? ""));
  };
  const deed = { words: "Continue", look: "main", act: name ? goOn : undefined } as const;
  return (
    <>
      <button type="button" onClick={() => setName(prefix)}>
        <Icon name="plus" /> New key
      </button>
      {name !== undefined && (
        <Question title="New key" deed={deed} work={work} onClose={() => setName(undefined)}>
          <NameField text={name} onText={setName}>
            Key name
          </NameField>
        </Question>
      )}
    </>
  );
}
