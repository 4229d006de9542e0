/** Gives a key, or all keys below a prefix, another name or a second one. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Part } from "../../../base/key-parts.js";
import type { Arrivals } from "../../messages.js";
import { useNameText } from "../controls/names.js";
import { notify } from "../controls/notices.js";
import { NameField, Question, Tick, useWork } from "../controls/question.js";
import { useAbout } from "../hooks.js";
import { ask } from "../host.js";
import { go, partPlace } from "../place.js";
import { counted, number, plain } from "../words.js";

interface RelocateProps {
  readonly kind: "copy" | "move";
  readonly from: Part;
  readonly onClose: () => void;
}

const words = { copy: { deed: "Copy", done: "copied" }, move: { deed: "Rename", done: "renamed" } } as const;

/** Who types "new" for "old/" means a level, too. */
function destinationOf({ kind, name }: Part, typed: string, separator: string): string {
  const isLevel = kind === "prefix" && typed !== "" && name.endsWith(separator);
  return isLevel && !typed.endsWith(separator) ? typed + separator : typed;
}

/** What is refused and agreed to is of one destination. */
interface Wish {
  readonly typed: string;
  readonly refused?: Arrivals;
  readonly overwrites?: boolean;
}

export function RelocateQuestion({ kind, from, onClose }: RelocateProps): JSX.Element {
  const nameText = useNameText();
  const [wish, setWish] = useState<Wish>({ typed: from.name });
  const { typed, refused, overwrites = false } = wish;
  const to = destinationOf(from, typed, useAbout().separator);
  const act = async (): Promise<void> => {
    const arrivals = await ask("relocate", { kind, from, to, overwrites });
    const { written, replaced, unchanged, conflicts } = arrivals;
    if (conflicts > 0) return setWish({ typed, refused: arrivals });
    notify({ text: `${counted(written + replaced + unchanged, "key")} ${words[kind].done}.` });
    onClose();
    go(partPlace({ kind: from.kind, name: to }));
  };
  const deed = { words: words[kind].deed, look: "main", act: to === from.name ? undefined : act } as const;
  const title = `${deed.words} ${from.kind === "key" ? "" : "all below "}${nameText(from.name)}`;
  return (
    <Question title={title} deed={deed} work={useWork()} objection={refusalText(refused)} onClose={onClose}>
      <NameField text={typed} onText={(text) => setWish({ typed: text })}>
        {from.kind === "key" ? "New name" : "New prefix"}
      </NameField>
      <p class="note">
        Leases come along, the history does not.
        {from.kind === "prefix" && ` ${nameText(`${from.name}x`)} becomes ${nameText(`${to}x`)}.`}
      </p>
      {refused !== undefined && (
        <Tick isOn={overwrites} onTick={(isOn) => setWish({ ...wish, overwrites: isOn })}>
          Overwrite what is there
        </Tick>
      )}
    </Question>
  );
}

function refusalText(refused: Arrivals | undefined): string {
  if (refused === undefined) return "";
  const { conflicts, firstConflict = "", written, replaced } = refused;
  const others = conflicts > 1 ? `, and so do ${number(conflicts - 1)} more` : "";
  const arrived =
    written + replaced === 0 ? "Nothing was written." : `${counted(written + replaced, "key")} had arrived by then.`;
  return `${plain(firstConflict)} is there already and differs${others}. ${arrived}`;
}
