/** The dialog for copying or renaming a key, or all keys under a prefix. */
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

/** Returns the destination name. If the source prefix ends with the separator, so does the destination: "new" for "old/" means "new/". */
function destinationOf({ kind, name }: Part, typed: string, separator: string): string {
  const isLevel = kind === "prefix" && typed !== "" && name.endsWith(separator);
  return isLevel && !typed.endsWith(separator) ? typed + separator : typed;
}

/** The form state. A conflict and the consent to overwrite apply only to the destination that is currently typed. */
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
  const title = `${deed.words} ${from.kind === "key" ? "" : "all keys under "}${nameText(from.name)}`;
  return (
    <Question title={title} deed={deed} work={useWork()} objection={refusalText(refused)} onClose={onClose}>
      <NameField text={typed} onText={(text) => setWish({ typed: text })}>
        {from.kind === "key" ? "New name" : "New prefix"}
      </NameField>
      <p class="note">
        Leases are preserved, but history is not.
        {from.kind === "prefix" && ` ${nameText(`${from.name}x`)} becomes ${nameText(`${to}x`)}.`}
      </p>
      {refused !== undefined && (
        <Tick isOn={overwrites} onTick={(isOn) => setWish({ ...wish, overwrites: isOn })}>
          Overwrite existing keys
        </Tick>
      )}
    </Question>
  );
}

function refusalText(refused: Arrivals | undefined): string {
  if (refused === undefined) return "";
  const { conflicts, firstConflict = "", written, replaced } = refused;
  const others = conflicts > 1 ? `, as do ${number(conflicts - 1)} more` : "";
  const arrived =
    written + replaced === 0
      ? "Nothing was written."
      : `${counted(written + replaced, "key")} had already been written.`;
  return `${plain(firstConflict)} already exists and differs${others}. ${arrived}`;
}
