/** Computes the coordinates of a sparkline chart. Pure functions. */

export interface Point {
  readonly timeMs: number;
  /** Undefined if the value is unknown. */
  readonly value: number | undefined;
}

/** Samples are normally a few seconds apart. A longer interval means that sampling was paused, and is drawn as a gap. */
const gapMsMax = 10_000;
/** Minimum time span of a chart, so that the first few points do not stretch across its full width. */
const spanMsMin = 30_000;

export function timeSpanMs(points: readonly Pick<Point, "timeMs">[]): number {
  return Math.max(spanMsMin, (points.at(-1)?.timeMs ?? 0) - (points[0]?.timeMs ?? 0));
}

/**
 * Splits the points into continuous segments, scaled to a 100 × 100 square with its origin at the top left. The newest point is at the
 * right edge, and `top` is the value at the top edge.
 */
export function toCurves(
  points: readonly Point[],
  top: number,
): readonly (readonly (readonly [x: number, y: number])[])[] {
  const [spanMs, endMs] = [timeSpanMs(points), points.at(-1)?.timeMs ?? 0];
  const curves: [number, number][][] = [];
  let before: Point | undefined;
  for (const point of points) {
    const { timeMs, value } = point;
    if (value !== undefined) {
      if (before?.value === undefined || timeMs - before.timeMs > gapMsMax) curves.push([]);
      curves.at(-1)?.push([100 - (100 * (endMs - timeMs)) / spanMs, 100 - (100 * value) / top]);
    }
    before = point;
  }
  return curves;
}
