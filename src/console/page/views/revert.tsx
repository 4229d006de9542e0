/** The revert dialog, which lists the keys that it will restore and delete. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { callApi } from "../api-client.js";
import { Checkbox, ConfirmDialog, useWork } from "../controls/dialog.js";
import { useNameText } from "../controls/names.js";
import { notifyDone, revertText } from "../controls/notices.js";
import { counted } from "../format.js";
import { useRequest } from "../hooks.js";
import { KeyNames } from "./delete.js";

interface RevertProps {
  readonly prefix: string;
  readonly revision: number;
  /** The revision up to which the page lists the changes. Undefined while that list is loading. */
  readonly until: number | undefined;
  /** Called when the list is out of date. */
  readonly onChanged: () => void;
  readonly onClose: () => void;
}

export function RevertDialog({ prefix, revision, until, onChanged, onClose }: RevertProps): JSX.Element {
  const [deletesNew, setDeletesNew] = useState(false);
  const [refusal, setRefusal] = useState("");
  const request = until === undefined ? undefined : { prefix, revision, until, deletesNew };
  const { response: plan, problem } = useRequest("revert", request && { ...request, mode: "preview" });
  const { written = 0, deleted = 0, skipped = [] } = plan ?? {};
  const actIn = (mode: "all" | "unchanged"): (() => Promise<void>) | undefined => {
    if (request === undefined || written + deleted === 0) return undefined;
    return async () => {
      const done = await callApi("revert", { ...request, mode });
      onChanged();
      if (done.isOutdated)
        return setRefusal("Keys were modified after they were listed, so nothing was reverted. This is the new plan.");
      notifyDone(revertText(done), done.steps);
      onClose();
    };
  };
  // A key that is rewritten constantly, such as a heartbeat, would make every attempt fail.
  const partly = {
    words: "Revert the others",
    warning: "If keys keep changing, you can skip those that change again.",
    act: actIn("unchanged"),
  };
  const name = useNameText()(prefix);
  return (
    <ConfirmDialog
      title={`Revert ${prefix === "" ? "all keys" : `all keys under ${name}`} to this revision?`}
      action={{ words: "Revert", variant: "danger", act: actIn("all"), about: `${until} ${written} ${deleted}` }}
      work={useWork()}
      objection={problem || refusal}
      override={refusal === "" ? undefined : partly}
      onClose={onClose}
    >
      <Checkbox isOn={deletesNew} onToggle={setDeletesNew}>
        Also delete keys created after this revision
      </Checkbox>
      <p aria-live="polite">
        {plan === undefined
          ? "Comparing …"
          : `This restores ${counted(written, "key")} and deletes ${counted(deleted, "key")}.`}
        {skipped.length > 0 && ` It skips ${counted(skipped.length, "key")} with a lease.`}
      </p>
      {plan !== undefined && written > 0 && (
        <KeyNames label="Keys to restore" names={plan.first.written} count={written} />
      )}
      {plan !== undefined && deleted > 0 && <p class="note">To be deleted:</p>}
      {plan !== undefined && deleted > 0 && <KeyNames names={plan.first.deleted} count={deleted} />}
    </ConfirmDialog>
  );
}
