/** A Vite plugin that corrects the ARIA markup of VitePress's default theme. It fails the build if an upgrade has changed that markup. */

/** Replacements by component. */
const corrections = {
  // A group's title was a button that contained another button. The caret remains the control for keyboards.
  "VPSidebarItem.vue": [
    [':role="itemRole"', ""],
    [':tabindex="item.items && 0"', ""],
    ["{ click: onItemInteraction, keydown: onItemInteraction }", "{ click: onItemInteraction }"],
    ['aria-label="toggle section"', ':aria-label="item.text" :aria-expanded="!collapsed"'],
    ['@keydown.enter="onCaretClick"', '@keydown.enter.space.prevent="toggle"'],
  ],
  // The whole dialog was a button, and each result was an option that contained a link.
  "VPLocalSearchBox.vue": [
    [
      /role="button"\s+:aria-owns=.*\s+aria-expanded="true"\s+aria-haspopup="listbox"/,
      'role="dialog" aria-modal="true"',
    ],
    [/(:id="'localsearch-item-' \+ index"\s+:aria-selected=.*\s+role="option")(\s+>\s+<a)/, 'role="presentation"$2 $1'],
    ['aria-autocomplete="both"', 'role="combobox" aria-autocomplete="list" :aria-expanded="results.length > 0"'],
    [/aria-labelledby="localsearch-label"/g, ':aria-label="buttonText"'],
    [/<kbd :aria-label/g, '<kbd role="img" :aria-label'],
    [`:aria-label="[...p.titles, p.title].join(' > ')"`, ""],
  ],
  // The label differed from the visible text, which includes the shortcut.
  "VPNavBarSearchButton.vue": [[":aria-label=", ":title="]],
  "NotFound.vue": [['<div class="NotFound"', '<div role="main" class="NotFound"']],
};

export const accessibleTheme = {
  name: "accessible-theme",
  enforce: "pre",
  transform(source, path) {
    const name = path.split("/").at(-1);
    return corrections[name]?.reduce((text, [wrong, right]) => {
      const corrected = text.replace(wrong, right);
      if (corrected === text)
        throw new Error(`${name} no longer contains ${wrong}: update docs/site/accessibility.mjs`);
      return corrected;
    }, source);
  },
};
