/** Where the line of a small chart runs. Pure. */

export interface Point {
  readonly timeMs: number;
  /** undefined if it was not known. */
  readonly value: number | undefined;
}

/** Measurements come every few seconds. Between two that are further apart, nobody has looked. */
const apartMsMax = 10_000;
/** The least time that a chart spans, so that its first points do not fill it. */
const spanMsMin = 30_000;

export function spanOf(points: readonly Pick<Point, "timeMs">[]): number {
  return Math.max(spanMsMin, (points.at(-1)?.timeMs ?? 0) - (points[0]?.timeMs ?? 0));
}

/**
 * The runs of points that follow each other, in a square of 100 whose origin is at the top left. The newest point is at the right edge, and
 * `top` is the value at the upper one.
 */
export function curvesOf(
  points: readonly Point[],
  top: number,
): readonly (readonly (readonly [x: number, y: number])[])[] {
  const [spanMs, endMs] = [spanOf(points), points.at(-1)?.timeMs ?? 0];
  const curves: [number, number][][] = [];
  let before: Point | undefined;
  for (const point of points) {
    const { timeMs, value } = point;
    if (value !== undefined) {
      if (before?.value === undefined || timeMs - before.timeMs > apartMsMax) curves.push([]);
      curves.at(-1)?.push([100 - (100 * (endMs - timeMs)) / spanMs, 100 - (100 * value) / top]);
    }
    before = point;
  }
  return curves;
}
