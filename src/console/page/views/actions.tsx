/** The action menus for a key, for a prefix, and for several selected rows. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import type { PartList, WritePermission } from "../../messages.js";
import { callApi, download } from "../api-client.js";
import { Icon } from "../controls/icon.js";
import { type Item, Menu } from "../controls/menu.js";
import { copy, notify, notifyFailure } from "../controls/notices.js";
import { counted, number } from "../format.js";
import { useAbout, usePast } from "../hooks.js";
import { pageUrl, partRoute, routeHash } from "../route.js";
import { RelocateDialog } from "./copy-and-move.js";
import { DeleteDialog } from "./delete.js";
import { ImportDialog } from "./import.js";

/** Copies the names to the clipboard, one per line. */
export function copyNames(names: readonly string[]): void {
  const text = names.join("\n");
  if (/\p{Surrogate}/u.test(text))
    notify({ text: "A name that is not valid UTF-8 cannot be copied. Use Export instead." });
  else copy(text, names.length === 1 ? "The name" : "The list of names");
}

function useExport(parts: readonly KeyPart[], format: "jsonl" | "yaml" | "json" = "jsonl"): Item {
  const revision = usePast().past?.revision;
  const run = async (): Promise<void> => {
    const { leased = 0, ...file } = await callApi("export", { parts, revision, format });
    download(file);
    if (leased > 0)
      notify({ text: `Left out ${counted(leased, "key")} with a lease. Export includes leases.`, stays: true });
  };
  return {
    label: format === "jsonl" ? "Export" : `Export as ${format.toUpperCase()}`,
    act: () => void run().catch(notifyFailure),
  };
}

interface PartProps extends WritePermission {
  readonly part: KeyPart;
  readonly exists: boolean;
  /** The mod revision of the displayed key. */
  readonly revision?: number | undefined;
}

export function PartActions({ part, writes, exists, revision }: PartProps): JSX.Element {
  const { canWrite, context, linkBase } = useAbout();
  const [dialog, setDialog] = useState<"copy" | "move" | "import" | "delete">();
  const onClose = (): void => setDialog(undefined);
  const [isPrefix, isNamed] = [part.kind === "prefix", part.name !== ""];
  const [exporting, ...asConfig] = [useExport([part]), useExport([part], "yaml"), useExport([part], "json")];
  const items: readonly (Item | false)[] = [
    isPrefix && isNamed && { label: "Copy name", act: () => copyNames([part.name]) },
    { label: "Copy link", act: () => copy(pageUrl(context, linkBase) + routeHash(partRoute(part)), "The link") },
    exists && exporting,
    ...(isPrefix ? asConfig : []),
    isPrefix && writes !== "none" && { label: "Import …", act: () => setDialog("import") },
    exists && isNamed && canWrite && { label: "Copy to …", act: () => setDialog("copy") },
    exists && isNamed && writes === "all" && { label: "Rename …", act: () => setDialog("move") },
    exists &&
      writes === "all" && {
        label: isPrefix ? "Delete all …" : "Delete …",
        act: () => setDialog("delete"),
        isDangerous: true,
      },
  ];
  return (
    <>
      <Menu label="More" variant="sign" items={items.filter((item) => item !== false)}>
        <Icon name="more" />
      </Menu>
      {dialog === "delete" && <DeleteDialog parts={[part]} within={part.name} revision={revision} onClose={onClose} />}
      {dialog === "import" && <ImportDialog prefix={part.name} onClose={onClose} />}
      {(dialog === "copy" || dialog === "move") && <RelocateDialog kind={dialog} from={part} onClose={onClose} />}
    </>
  );
}

interface SelectionProps extends PartList {
  readonly prefix: string;
  readonly canWrite: boolean;
  readonly onDone: () => void;
}

export function SelectionActions({ prefix, parts, canWrite, onDone }: SelectionProps): JSX.Element {
  const [isDialogOpen, setDialog] = useState(false);
  const items: readonly Item[] = [
    { label: "Copy names", act: () => copyNames(parts.map(({ name }) => name)) },
    useExport(parts),
    { label: "Select none", act: onDone },
    ...(canWrite ? [{ label: "Delete …", act: () => setDialog(true), isDangerous: true }] : []),
  ];
  if (parts.length === 0) return <></>;
  const label = `${number(parts.length)} selected`;
  return (
    <>
      <Menu label={label} variant="words" items={items}>
        {label} <Icon name="down" />
      </Menu>
      {isDialogOpen && <DeleteDialog parts={parts} within={prefix} onClose={() => setDialog(false)} onDone={onDone} />}
    </>
  );
}
