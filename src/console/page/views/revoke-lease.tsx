/** The dialog that revokes a lease. It lists the keys that will be deleted, and asks for confirmation. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { LeaseView } from "../../messages.js";
import { callApi } from "../api-client.js";
import { ConfirmDialog, NameField, useWork } from "../controls/dialog.js";
import { notify } from "../controls/notices.js";
import { counted } from "../format.js";
import { leaseRoute, navigate } from "../route.js";
import { KeyNames, oneClickKeysMax } from "./delete.js";

const namesMax = 1_000;

interface RevokeProps {
  /** The lease at the time the dialog opens. */
  readonly lease: LeaseView;
  readonly onClose: () => void;
}

export function RevokeDialog({ lease: initial, onClose }: RevokeProps): JSX.Element {
  // The list changes only after a failed attempt, so that the user confirms exactly the keys that the dialog has shown.
  const [{ lease, hasChanged }, setAttempt] = useState({ lease: initial, hasChanged: false });
  const [typed, setTyped] = useState("");
  const { id, keys, keyCount, keysDigest } = lease;
  const revoke = async (guard: { readonly keysDigest: string } | { readonly force: true }): Promise<void> => {
    const response = await callApi("revoke", { id, ...guard });
    if (response.kind === "conflict") return setAttempt({ lease: response.lease, hasChanged: true });
    const text =
      response.kind === "done"
        ? `Revoked lease ${id} and deleted ${counted(response.keys, "key")}.`
        : `Lease ${id} had already expired or been revoked.`;
    notify({ text, stays: true });
    onClose();
    navigate(leaseRoute(""));
  };
  const isReady = keyCount <= oneClickKeysMax || typed === id;
  const act = isReady ? () => revoke({ keysDigest }) : undefined;
  const forceAction = {
    words: "Revoke anyway",
    warning: "If the keys keep changing, you can skip the check. This also deletes keys that you have not seen.",
    act: isReady ? () => revoke({ force: true }) : undefined,
  };
  return (
    <ConfirmDialog
      title={keyCount === 0 ? "Revoke the lease?" : `Revoke the lease and delete ${counted(keyCount, "key")}?`}
      action={{ words: "Revoke", variant: "danger", act, about: keysDigest }}
      work={useWork()}
      objection={
        hasChanged ? "The lease's keys have changed, so it was not revoked. The dialog now shows the current keys." : ""
      }
      override={hasChanged ? forceAction : undefined}
      onClose={onClose}
    >
      {keyCount > 0 && <KeyNames names={keys.slice(0, namesMax)} count={keyCount} />}
      <p class="note">
        This cannot be undone. The client that holds lease {id} loses it, along with any lock or leadership that depends
        on it.
      </p>
      {keyCount > oneClickKeysMax && (
        <NameField text={typed} onText={setTyped}>
          Type <code>{id}</code> to confirm
        </NameField>
      )}
    </ConfirmDialog>
  );
}
