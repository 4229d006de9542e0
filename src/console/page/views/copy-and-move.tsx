/** The dialog for copying or renaming a key, or all keys under a prefix. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import type { TransferResult } from "../../messages.js";
import { callApi } from "../api-client.js";
import { Checkbox, ConfirmDialog, NameField, useWork } from "../controls/dialog.js";
import { useNameText } from "../controls/names.js";
import { notify } from "../controls/notices.js";
import { counted, number, printable } from "../format.js";
import { useAbout } from "../hooks.js";
import { navigate, partRoute } from "../route.js";

interface RelocateProps {
  readonly kind: "copy" | "move";
  readonly from: KeyPart;
  readonly onClose: () => void;
}

const words = { copy: { action: "Copy", done: "copied" }, move: { action: "Rename", done: "renamed" } } as const;

/**
 * Returns the destination name. If the source prefix ends with the separator, the separator is added to the destination. For example,
 * renaming "old/" to "new" gives "new/".
 */
function resolveDestination({ kind, name }: KeyPart, typed: string, separator: string): string {
  const isLevel = kind === "prefix" && typed !== "" && name.endsWith(separator);
  return isLevel && !typed.endsWith(separator) ? typed + separator : typed;
}

/** The form state. `refused` and `overwrites` apply only to the destination that is currently typed, and are reset when it changes. */
interface RelocateForm {
  readonly typed: string;
  readonly refused?: TransferResult;
  readonly overwrites?: boolean;
  /** Whether `refused` replaces a refusal that the user had confirmed. */
  readonly isOutdated?: boolean;
}

export function RelocateDialog({ kind, from, onClose }: RelocateProps): JSX.Element {
  const nameText = useNameText();
  const [form, setForm] = useState<RelocateForm>({ typed: from.name });
  const { typed, refused, overwrites = false } = form;
  const to = resolveDestination(from, typed, useAbout().separator);
  const act = async (): Promise<void> => {
    const result = await callApi("relocate", { kind, from, to, overwrites: overwrites ? refused?.digest : undefined });
    const { written, replaced, unchanged, conflicts } = result;
    if (conflicts > 0) return setForm({ typed, refused: result, isOutdated: overwrites });
    notify({ text: `${counted(written + replaced + unchanged, "key")} ${words[kind].done}.` });
    onClose();
    navigate(partRoute({ kind: from.kind, name: to }));
  };
  const action = { words: words[kind].action, variant: "main", act: to === from.name ? undefined : act } as const;
  const title = `${action.words} ${from.kind === "key" ? "" : "all keys under "}${nameText(from.name)}`;
  return (
    <ConfirmDialog
      title={title}
      action={action}
      work={useWork()}
      objection={(form.isOutdated === true ? "The destination has changed. " : "") + conflictText(refused)}
      onClose={onClose}
    >
      <NameField text={typed} onText={(text) => setForm({ typed: text })}>
        {from.kind === "key" ? "New name" : "New prefix"}
      </NameField>
      <p class="note">
        Leases are preserved, but history is not.
        {from.kind === "prefix" && ` For example, ${nameText(`${from.name}x`)} becomes ${nameText(`${to}x`)}.`}
      </p>
      {refused !== undefined && (
        <Checkbox isOn={overwrites} onToggle={(isOn) => setForm({ ...form, overwrites: isOn })}>
          Overwrite existing keys
        </Checkbox>
      )}
    </ConfirmDialog>
  );
}

function conflictText(refused: TransferResult | undefined): string {
  if (refused === undefined) return "";
  const { conflicts, firstConflict = "", written, replaced } = refused;
  const others = conflicts > 1 ? ` (and so do ${number(conflicts - 1)} more)` : "";
  const progress =
    written + replaced === 0
      ? "Nothing was written."
      : `${counted(written + replaced, "key")} had already been written.`;
  return `${printable(firstConflict)} already exists and differs from the source${others}. ${progress}`;
}
