// A whole large pipeline in few boxes. Each stands for the relations that have the same place in it.

import {count} from '../core/format.js';
import {fullName} from '../core/names.js';
import {wholeMax} from './part.js';

/** How many boxes fit above each other, and beside each other. */
const [rowsMax, depthMax] = [12, 5];

/** @typedef {{depth: number, tables: Set<string>}} Position */

/** @param {Relation[]} all @returns {Relation[]} groups, which have `members` */
export function overview(all) {
  /** @type {Map<Relation, Position>} */
  const positions = new Map();
  /** @param {Relation} relation @returns {Position} */
  function position(relation) {
    const known = positions.get(relation);
    if (known) return known;
    const inputs = relation.inputs.map(position);
    const found = {
      depth: Math.min(depthMax, Math.max(-1, ...inputs.map(({depth}) => depth)) + 1),
      tables: new Set(inputs.length ? inputs.flatMap(({tables}) => [...tables]).sort() : [fullName(relation)]),
    };
    positions.set(relation, found);
    return found;
  }
  const tables = (/** @type {Relation} */ relation) => [...position(relation).tables].join(', ');

  /** @type {((relation: Relation) => string)[]} What a group's members have in common, from fine to coarse. */
  const traits = [relation => `from ${tables(relation)}`, relation => `in ${relation.schema}`, relation => `named ${relation.name.split('_')[0]}…`, () => ''];
  const groupings = traits.map(trait => {
    /** @type {Map<string, Relation[]>} */
    const groups = new Map();
    for (const relation of all) {
      const key = JSON.stringify([position(relation).depth, relation.kind, trait(relation)]);
      groups.set(key, [...(groups.get(key) || []), relation]);
    }
    return [...groups].map(([id, members]) => ({id, members, comment: trait(members[0]), depth: position(members[0]).depth}));
  });
  const fitting = groupings.filter(groups => groups.length <= wholeMax
    && groups.every(({depth}) => groups.filter(other => other.depth === depth).length <= rowsMax));
  const groups = fitting.sort((one, other) => other.length - one.length)[0] || groupings[traits.length - 1];

  /** @type {Relation[]} */
  const boxes = groups.map(({id, members, comment}) => ({...members[0], inputs: [], readers: [], ...(members.length > 1 && {
    id, members, comment, schema: 'public', name: `${count(members.length)} ${members[0].kind === 'view' ? 'plain view' : members[0].kind.split(' ').pop()}s`,
  })}));
  groups.forEach(({members, depth}, place) => {
    const inputs = new Set(members.flatMap(member => member.inputs));
    boxes[place].inputs = boxes.filter((_, other) => groups[other].depth < depth && groups[other].members.some(member => inputs.has(member)));
    for (const input of boxes[place].inputs) input.readers.push(boxes[place]);
  });
  return boxes;
}
