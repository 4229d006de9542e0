/** Line icons on a 16 × 16 grid. They are decorative, and hidden from screen readers. */
import type { JSX } from "preact";

const paths = {
  back: "M10 3.5 5.5 8 10 12.5",
  check: "M3.5 8.5l3 3 6-7",
  clock: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M8 5v3.2l2 1.3",
  close: "M4 4l8 8M12 4l-8 8",
  copy: "M6 6h7.5v7.5H6zM10 3.5v-1H2.5V10h1",
  down: "M4.5 6.5 8 10l3.5-3.5",
  download: "M8 2.5V10M5 7.5l3 3 3-3M3 13.5h10",
  eye: "M1.5 8C3 5 5.3 3.5 8 3.5S13 5 14.5 8C13 11 10.7 12.5 8 12.5S3 11 1.5 8M8 6a2 2 0 1 0 0 4 2 2 0 0 0 0-4",
  key: "M4 2.5h5l3 3v8H4zM9 2.5v3h3",
  more: "M3.5 7.5a.5.5 0 1 0 .01 0M8 7.5a.5.5 0 1 0 .01 0M12.5 7.5a.5.5 0 1 0 .01 0",
  plus: "M8 3.5v9M3.5 8h9",
  prefix: "M2 3.5h4L7.5 5H14v7.5H2z",
  right: "M6.5 4.5 10 8l-3.5 3.5",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.5 10.5l3 3",
  star: "M8 2l1.8 3.9 4.2.5-3.1 2.9.8 4.2L8 11.4l-3.7 2.1.8-4.2L2 6.4l4.2-.5z",
  warning: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.01",
} as const;

export function Icon({ name }: { readonly name: keyof typeof paths }): JSX.Element {
  return (
    <svg class={`icon icon-${name}`} viewBox="0 0 16 16" aria-hidden="true">
      <path d={paths[name]} />
    </svg>
  );
}
