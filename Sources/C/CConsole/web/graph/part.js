// Chooses the part of a large pipeline that is drawn.

/** A pipeline of more relations is drawn in parts. */
export const wholeMax = 40;
const inputsMax = 12;
const readersMax = 10;

/**
 * All that is before or behind a relation, each with the one through which it was reached. Branches stay together.
 * @param {Relation} start @param {'inputs' | 'readers'} direction
 */
export function reach(start, direction) {
  /** @type {Map<Relation, Relation>} */
  const found = new Map();
  /** @param {Relation} from */
  function visit(from) {
    for (const next of from[direction]) {
      if (found.has(next)) continue;
      found.set(next, from);
      visit(next);
    }
  }
  visit(start);
  return found;
}

/**
 * A relation, what it reads, and one page of what reads it.
 * @param {Relation} centre @param {number} wanted the page, from 0
 */
export function partAround(centre, wanted) {
  const behind = reach(centre, 'readers');
  const pages = Math.max(1, Math.ceil(behind.size / readersMax));
  const page = Math.max(0, Math.min(wanted, pages - 1));
  const members = new Set([centre, ...[...reach(centre, 'inputs').keys()].slice(0, inputsMax)]);
  for (const relation of [...behind.keys()].slice(page * readersMax, (page + 1) * readersMax)) {
    // The way back to the centre is drawn too.
    for (let step = relation; !members.has(step) && members.size < wholeMax; step = behind.get(step) || centre) members.add(step);
    members.add(relation);
  }
  return {members: [...members], page, pages};
}
