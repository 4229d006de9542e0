/** The import dialog, which shows the plan for an export or for configuration files, and then writes their keys. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { fileBytesMax, type ImportFile, type ImportOptions, type ImportRequest } from "../../import-messages.js";
import type { ApiResponse } from "../../messages.js";
import { callApi, errorMessage, Refusal } from "../api-client.js";
import { Checkbox, ConfirmDialog, NameField, useWork } from "../controls/dialog.js";
import { useNameText } from "../controls/names.js";
import { notifyDone } from "../controls/notices.js";
import { counted, number, printable, size } from "../format.js";
import { MaskedText } from "../secrets.js";

interface ImportProps {
  readonly prefix: string;
  readonly onClose: () => void;
}

interface ImportForm extends Required<ImportOptions> {
  /** The keys of a configuration are placed below this prefix. The keys of an export that do not have it are skipped. */
  readonly prefix: string;
  readonly files: readonly File[];
  readonly withLeases: boolean;
}

/** The result of the dry run for one state of the form. */
interface Preview {
  readonly form: ImportForm;
  readonly request?: ImportRequest;
  readonly outcome?: ApiResponse<"import">;
  readonly problem?: string;
}

const emptyForm: Omit<ImportForm, "prefix"> = {
  files: [],
  withLeases: true,
  format: "",
  layout: "",
  depth: "",
  document: "",
  expand: false,
};

export function ImportDialog({ prefix, onClose }: ImportProps): JSX.Element {
  const [form, setForm] = useState<ImportForm>({ ...emptyForm, prefix });
  const [latest, setLatest] = useState<Preview>();
  const [overwrites, setOverwrites] = useState(false);
  const [refusal, setRefusal] = useState("");
  const work = useWork();
  useEffect(() => {
    const abort = new AbortController();
    if (form.files.length > 0)
      void preview(form, abort.signal).then((result) => abort.signal.aborted || setLatest(result));
    return () => abort.abort();
  }, [form]);
  const change = (changed: Partial<ImportForm>): void => {
    if (work.isBusy) return;
    setForm((old) => ({ ...old, ...changed }));
    setOverwrites(false);
    setRefusal("");
    work.clearProblem();
  };
  const { request, outcome, problem = "" }: Partial<Preview> = latest?.form === form ? latest : {};
  const act = async (): Promise<void> => {
    if (request === undefined || outcome === undefined) return;
    const done = await callApi("import", {
      ...request,
      digest: outcome.digest,
      existing: overwrites ? "overwrite" : "skip",
    });
    const imported = done.written + done.replaced;
    const skippedText = done.conflicts === 0 ? "" : `, ${number(done.conflicts)} skipped`;
    if (imported > 0 || !done.isOutdated)
      notifyDone(`${counted(imported, "key")} imported${where && ` under ${where}`}${skippedText}.`, done.steps);
    if (!done.isOutdated) return onClose();
    change({});
    setRefusal(
      `Keys were modified after the plan was made, so ${imported === 0 ? "nothing" : "not everything"} was imported. This is the new plan.`,
    );
  };
  const { written = 0, conflicts = 0 } = outcome ?? {};
  const keys = written + (overwrites ? conflicts : 0);
  const words = `Import ${counted(keys, "key")}`;
  const action = {
    words,
    variant: "main",
    act: keys === 0 ? undefined : act,
    about: `${keys} ${outcome?.digest}`,
  } as const;
  const where = useNameText()(form.prefix);
  const isFolder = form.format === "dir";
  return (
    <ConfirmDialog
      title={form.prefix === "" ? "Import keys" : `Import keys under ${where}`}
      objection={problem || refusal}
      {...{ action, work, onClose }}
    >
      <NameField text={form.prefix} onText={(text) => change({ prefix: text })}>
        Prefix for a configuration's keys, or of the keys to take from an export
      </NameField>
      <label class="field">
        <span>
          {isFolder
            ? "A folder with one file per key"
            : "An export, or files in YAML, JSON, TOML, .env, properties or CSV"}
        </span>
        <input
          key={isFolder}
          type="file"
          multiple
          {...(isFolder && { webkitdirectory: true })}
          onClick={(event) => work.isBusy && event.preventDefault()}
          onChange={({ currentTarget: field }) => {
            change({ files: [...(field.files ?? [])] });
            field.value = ""; // otherwise choosing a corrected file of the same name is no change
          }}
        />
      </label>
      {form.files.length > 0 && (
        <p class="note">
          {form.files.length > 1 ? counted(form.files.length, "file") : printable(form.files[0]?.name ?? "")}
        </p>
      )}
      {!isFolder && form.files.length > 1 && <MergeOrder files={form.files} onChange={(files) => change({ files })} />}
      <Options form={form} onChange={change} />
      {form.files.length > 0 && latest?.form !== form && <p class="note">Comparing …</p>}
      {outcome !== undefined && <Outcome outcome={outcome} />}
      {outcome !== undefined && outcome.changes.length > 0 && <Plan outcome={outcome} overwrites={overwrites} />}
      {conflicts > 0 && (
        <Checkbox isOn={overwrites} onToggle={setOverwrites}>
          Overwrite keys that differ
        </Checkbox>
      )}
    </ConfirmDialog>
  );
}

async function preview(form: ImportForm, signal: AbortSignal): Promise<Preview> {
  try {
    if (form.files.reduce((sum, file) => sum + file.size, 0) > fileBytesMax)
      throw new Refusal(
        `The console can import files of up to ${size(fileBytesMax)}. Use litectl import for larger files.`,
      );
    const request = { ...form, files: await Promise.all(form.files.map(readFile)), existing: "look" } as const;
    return { form, request, outcome: await callApi("import", request, signal) };
  } catch (error) {
    return { form, problem: errorMessage(error) };
  }
}

function readFile(file: File): Promise<ImportFile> {
  // The path of a file in a folder begins with the folder's own name.
  const name = file.webkitRelativePath.replace(/^[^/]*\//, "") || file.name;
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.addEventListener("load", () =>
      resolve({ name, content: (reader.result as string).replace(/^data:(?:[^,]*,)?/, "") }),
    );
    reader.addEventListener("error", () => reject(new Refusal(`Failed to read ${file.name}. Select the file again.`)));
    reader.readAsDataURL(file);
  });
}

/** A file chooser does not keep the order in which the files were selected. */
function MergeOrder({
  files,
  onChange,
}: {
  readonly files: readonly File[];
  readonly onChange: (files: readonly File[]) => void;
}): JSX.Element {
  return (
    <div class="field">
      <span>Merged in this order. Click a file to merge it last, so that its values win.</span>
      <p class="chips">
        {files.map((file) => (
          <button
            key={file.name}
            type="button"
            onClick={() => onChange([...files.filter((other) => other !== file), file])}
          >
            {printable(file.name)}
          </button>
        ))}
      </p>
    </div>
  );
}

/** The labels name the flags of `litectl apply`, to which error messages refer. */
function Options({
  form,
  onChange,
}: {
  readonly form: ImportForm;
  readonly onChange: (changed: Partial<ImportForm>) => void;
}): JSX.Element {
  const choice = (name: "format" | "layout", label: string, values: readonly string[]): JSX.Element => (
    <label class="field">
      <span>
        {label} (--{name})
      </span>
      <select
        value={form[name]}
        onChange={({ currentTarget: { value } }) =>
          onChange({ [name]: value, ...((value === "dir" || form[name] === "dir") && { files: [] }) })
        }
      >
        <option value="">default</option>
        {values.map((value) => (
          <option key={value}>{value}</option>
        ))}
      </select>
    </label>
  );
  const text = (name: "depth" | "document", label: string, placeholder: string): JSX.Element => (
    <label class="field">
      <span>
        {label} (--{name})
      </span>
      <input
        value={form[name]}
        placeholder={placeholder}
        onInput={(event) => onChange({ [name]: event.currentTarget.value })}
      />
    </label>
  );
  return (
    <details>
      <summary>Options</summary>
      <div class="import-options">
        {choice("format", "Format", ["yaml", "json", "toml", "env", "properties", "csv", "dir", "jsonl"])}
        {choice("layout", "Layout", ["traefik", "traefik-unchecked"])}
        {text("depth", "JSON below level", "none")}
        {text("document", "Documents", "1 or 1,3 or all")}
        <Checkbox isOn={form.expand} onToggle={(expand) => onChange({ expand })}>
          Expand the variables of .env files (--expand)
        </Checkbox>
        <Checkbox isOn={form.withLeases} onToggle={(withLeases) => onChange({ withLeases })}>
          Include leases
        </Checkbox>
      </div>
    </details>
  );
}

function Outcome({ outcome }: { readonly outcome: ApiResponse<"import"> }): JSX.Element {
  const { written, unchanged, conflicts, firstConflict = "", leftOut, remark } = outcome;
  return (
    <ul class="outcome" aria-live="polite">
      <li>
        <b>{number(written)}</b> new
      </li>
      <li>
        <b>{number(unchanged)}</b> unchanged
      </li>
      {conflicts > 0 && (
        <li>
          <b>{number(conflicts)}</b> already in the store with a different value or lease, such as{" "}
          {printable(firstConflict)}
        </li>
      )}
      {leftOut > 0 && (
        <li>
          <b>{number(leftOut)}</b> skipped, because the key is outside this prefix or its lease has expired
        </li>
      )}
      {remark !== "" && remark.split("\n").map((line) => <li key={line}>{printable(line)}</li>)}
    </ul>
  );
}

function Plan({
  outcome,
  overwrites,
}: {
  readonly outcome: ApiResponse<"import">;
  readonly overwrites: boolean;
}): JSX.Element {
  const { changes, written, conflicts } = outcome;
  const others = written + conflicts - changes.length;
  return (
    <section class="names" tabIndex={0} aria-label="Plan">
      {changes.map(({ key, isNew, lines, isSecret }) => (
        <p key={key}>
          <b>
            {isNew ? "+" : "~"} {printable(key)}
          </b>{" "}
          {!isNew && !overwrites && "(skipped) "}
          <MaskedText name={key} isSecret={isSecret}>
            {lines.map((line, at) => (
              <samp key={at}>
                {printable(isNew ? line.slice(1) : line)
                  .replace(/(?<=.) (?= *$)/g, "␣")
                  .replace(/^[-+]$/, "$&⏎")}
              </samp>
            ))}
          </MaskedText>
        </p>
      ))}
      {others > 0 && <p>and {number(others)} more</p>}
    </section>
  );
}
