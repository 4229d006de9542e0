/** The delete dialog, which lists the affected keys and asks for confirmation. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Count, PartList } from "../../messages.js";
import { callApi } from "../api-client.js";
import { ConfirmDialog, NameField, useWork } from "../controls/dialog.js";
import { useNameText } from "../controls/names.js";
import { notifyDone } from "../controls/notices.js";
import { counted, number, printable } from "../format.js";
import { useAbout, useRequest } from "../hooks.js";

/** To delete more keys than this, the user must type the prefix or the cluster name. */
export const oneClickKeysMax = 100;
/** A longer list of names scrolls. */
const unscrolledMax = 10;

interface DeleteProps extends PartList {
  /** The prefix that contains the selection, or the selected key or prefix itself. */
  readonly within: string;
  /** For a single key, the mod revision that is displayed. */
  readonly revision?: number | undefined;
  readonly onClose: () => void;
  readonly onDone?: () => void;
}

export function DeleteDialog({ parts, within, revision, onClose, onDone }: DeleteProps): JSX.Element {
  // If a selected key is written while the dialog is open, the delete fails. The dialog then shows the current keys, and the user can try
  // again.
  const [{ round, seen, refusal }, setTry] = useState({ round: 0, seen: revision, refusal: "" });
  const { response: count, problem } = useRequest("count", { parts }, round);
  const [typed, setTyped] = useState("");
  const { place } = useAbout();
  const word = within === "" ? place : printable(within);
  const { keys = 0 } = count ?? {};
  const remove = async (guard: { readonly revision: number } | { readonly force: true }): Promise<void> => {
    const done = await callApi("delete", { parts, ...guard });
    if (done.keys > 0) notifyDone(`Deleted: ${deletedText(parts, within, done.keys)}.`, done.steps);
    if (done.kind === "done") {
      onClose();
      return onDone?.();
    }
    const outcome = `The keys were modified in the meantime, so ${done.keys === 0 ? "nothing" : "not everything"} was deleted.`;
    setTry({ round: round + 1, seen: undefined, refusal: `${outcome} The dialog now shows the current keys.` });
  };
  const isReady = keys > 0 && (keys <= oneClickKeysMax || typed === word);
  const about = `${round} ${count?.revision}`;
  const act = (): Promise<void> => remove({ revision: seen ?? count?.revision ?? 0 });
  // Offer an unconditional delete. A key that is rewritten constantly, such as a heartbeat, would make every conditional delete fail.
  const forceDeleteAction = {
    words: "Delete anyway",
    warning:
      "If the keys keep changing, you can skip the conflict check. This also deletes keys and values that you have not seen.",
    act: isReady ? () => remove({ force: true }) : undefined,
  };
  const action = { words: "Delete", variant: "danger", act: isReady ? act : undefined, about } as const;
  return (
    <ConfirmDialog
      title={dialogTitle(count)}
      action={action}
      work={useWork()}
      objection={problem || refusal}
      override={round > 0 && keys > 0 ? forceDeleteAction : undefined}
      onClose={onClose}
    >
      {count !== undefined && keys > 0 && <FirstNames count={count} />}
      {keys > oneClickKeysMax && (
        <NameField text={typed} onText={setTyped}>
          Type <code>{word}</code> to confirm
        </NameField>
      )}
    </ConfirmDialog>
  );
}

function dialogTitle(count: Count | undefined): string {
  if (count === undefined) return "Counting the keys …";
  return count.keys === 0 ? "There is nothing to delete" : `Delete ${counted(count.keys, "key")}?`;
}

function deletedText([first, second]: PartList["parts"], within: string, keys: number): string {
  if (first?.kind === "key" && second === undefined) return printable(first.name);
  return within === "" ? counted(keys, "key") : `${counted(keys, "key")} under ${printable(within)}`;
}

interface KeyNamesProps {
  readonly names: readonly string[];
  readonly count: number;
  readonly label?: string;
}

/** Lists the first of the `count` keys that a dialog is about to change. */
export function KeyNames({ names, count, label = "Keys to delete" }: KeyNamesProps): JSX.Element {
  const nameText = useNameText();
  // A list that scrolls must be reachable with the keyboard. A short list must not take the dialog's initial focus.
  return (
    <ul class="names" aria-label={label} tabIndex={names.length > unscrolledMax ? 0 : undefined}>
      {names.map((name) => (
        <li key={name}>{nameText(name)}</li>
      ))}
      {count > names.length && <li class="note">and {number(count - names.length)} more</li>}
    </ul>
  );
}

function FirstNames({ count: { keys, first } }: { readonly count: Count }): JSX.Element {
  return (
    <>
      <KeyNames names={first} count={keys} />
      <p class="note">
        You can undo this delete until the history is compacted. Undo does not restore keys that have a lease.
      </p>
    </>
  );
}
