// How a relation is computed, and what each of its operators has cost.

import {sql} from '../core/api.js';
import {isMaintained} from '../core/catalog.js';
import {h} from '../core/dom.js';
import {bytes, count, seconds} from '../core/format.js';
import {isNamed, sqlName} from '../core/names.js';
import {panel} from '../ui/panel.js';
import {empty, meter, muted, table} from '../ui/parts.js';

/** @param {Row[]} rows */
const asText = rows => h('pre', 'code plain', rows.map(row => row['QUERY PLAN']).join('\n'));

const operatorLine = /^ +(\d+) ([^:]*): rows in (\d+), out (\d+), ([\d.]+) ms, (\d+) entries, (\d+) bytes(?:, (.*?))?(?:; SQL: (.*))?$/s;

/**
 * Shows the operators with the most memory first, and then those with the most time.
 * @param {Row[]} rows of `EXPLAIN ANALYZE`
 */
function operators(rows) {
  const found = rows.flatMap(row => {
    const parts = operatorLine.exec(row['QUERY PLAN']);
    if (!parts) return [];
    const [rowsIn, rowsOut, milliseconds, entries, memory] = parts.slice(3, 8).map(Number);
    return [{id: parts[1], name: parts[2], rowsIn, rowsOut, milliseconds, entries, memory, notes: parts[8], part: parts[9]}];
  }).sort((first, second) => second.memory - first.memory || second.milliseconds - first.milliseconds);
  const total = found.reduce((sum, {milliseconds}) => sum + milliseconds, 0);
  return !found.length ? asText(rows) : table(found, [
    {title: 'Operator', cell: ({id, name, notes}) => [h('b', '', name), muted(` ${id}`), notes && h('p', 'muted', notes)]},
    {title: 'Part of the SQL', cell: ({part}) => (part ? h('code', '', part) : '–'), style: 'prose'},
    {title: 'Memory', cell: ({memory}) => bytes(memory), style: 'number'},
    {title: 'Entries', cell: ({entries}) => count(entries), style: 'number'},
    {title: 'Share of the time', cell: ({milliseconds}) => meter(milliseconds / total || 0)},
    {title: 'Time', cell: ({milliseconds}) => seconds(milliseconds / 1000), style: 'number'},
    {title: 'Rows in', cell: ({rowsIn}) => count(rowsIn), style: 'number'},
    {title: 'Rows out', cell: ({rowsOut}) => count(rowsOut), style: 'number'},
  ], ({id}) => id);
}

/** @param {Relation} relation @param {AbortSignal} signal */
export async function plan(relation, signal) {
  if (!relation.may_read || !relation.owns) return h('section', 'card', empty('lock', 'Only its owner sees the plan'));
  const [{definition}] = await sql(`SELECT definition FROM dataprism.relations WHERE ${isNamed(relation)}`, {signal});
  const all = `SELECT * FROM ${sqlName(relation)}`;
  // The query of a view may be one that only a view can run, such as a lookup join. So the whole statement is explained.
  // With sharing, its plan would only say that the view exists already.
  const explained = /^CREATE (OR REPLACE )?MATERIALIZED/i.test(definition) ? `(SHARING false) ${definition}` : all;
  return [
    isMaintained(relation)
      && panel(signal, {title: 'Operators that keep it up to date', seconds: 5, render: operators, sql: `EXPLAIN ANALYZE ${all} LIMIT 0`}),
    panel(signal, {title: 'Plan of its query', seconds: Infinity, render: asText, sql: `EXPLAIN ${explained}`}),
  ];
}
