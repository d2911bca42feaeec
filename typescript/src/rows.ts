import type {Update} from './protocol.js';

/** The rows after an update. Rows that stay are the same objects as before, and the former array is left as it is. */
export function applied(before: readonly unknown[], update: Update): readonly unknown[] {
  const rows = update.rows;
  if (!rows) return before;
  return update.diffs ? withDiffs(before, rows, update.diffs) : withPositions(before, rows, update.removed ?? [], update.inserted ?? []);
}

/** Only the node can compare values as SQL does, so it says where the rows of an ordered query belong. */
function withPositions(before: readonly unknown[], rows: unknown[], removed: number[], inserted: number[]): unknown[] {
  const gone = new Set(removed);
  const kept = before.filter((_row, index) => !gone.has(index));
  const after: unknown[] = [];
  let taken = 0;
  for (let index = 0; index < kept.length + rows.length; index++) {
    after.push(inserted[taken] === index ? rows[taken++] : kept[index - taken]);
  }
  return after;
}

const texts = new WeakMap<object, string>();

/** Equal rows have equal texts. It is made once for each row. */
function textOf(row: unknown): string {
  let text = texts.get(row as object);
  if (text === undefined) texts.set(row as object, (text = JSON.stringify(row)));
  return text;
}

/** A row with a negative diff goes so many times, and one with a positive diff comes so many times. */
function withDiffs(before: readonly unknown[], rows: unknown[], diffs: number[]): unknown[] {
  const leaving = new Map<string, number>();
  const coming: unknown[] = [];
  rows.forEach((row, index) => {
    const diff = diffs[index] ?? 0;
    if (diff < 0) leaving.set(textOf(row), (leaving.get(textOf(row)) ?? 0) - diff);
    for (let copy = 0; copy < diff; copy++) coming.push(row);
  });
  const stays = (row: unknown): boolean => {
    const count = leaving.get(textOf(row)) ?? 0;
    if (count > 0) leaving.set(textOf(row), count - 1);
    return count === 0;
  };
  return (leaving.size > 0 ? before.filter(stays) : before).concat(coming);
}
