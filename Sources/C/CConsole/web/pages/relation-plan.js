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

/** @param {Row[]} rows of `EXPLAIN ANALYZE` */
function operators(rows) {
  const found = rows.flatMap(row => {
    const parts = /^ +(\d+) (.*): rows in (\d+), out (\d+), ([\d.]+) ms, (\d+) entries, (\d+) bytes(.*)$/.exec(row['QUERY PLAN']);
    return parts ? [{name: parts[2], rest: parts[8], numbers: parts.map(Number)}] : [];
  });
  const total = found.reduce((sum, {numbers}) => sum + numbers[5], 0);
  return !found.length ? asText(rows) : table(found, [
    {title: 'Operator', cell: ({name, numbers, rest}) => [muted(`${numbers[1]} `), h('b', '', name), muted(rest)], style: 'prose'},
    {title: 'Share of the time', cell: ({numbers}) => meter(numbers[5] / total || 0)},
    {title: 'Time', cell: ({numbers}) => seconds(numbers[5] / 1000), style: 'number'},
    {title: 'Rows in', cell: ({numbers}) => count(numbers[3]), style: 'number'},
    {title: 'Rows out', cell: ({numbers}) => count(numbers[4]), style: 'number'},
    {title: 'Entries', cell: ({numbers}) => count(numbers[6]), style: 'number'},
    {title: 'Memory', cell: ({numbers}) => bytes(numbers[7]), style: 'number'},
  ]);
}

/**
 * What follows the first AS of a view's statement.
 * @param {string} definition
 */
function queryOf(definition) {
  const as = [...definition.matchAll(/"[^"]*"|'[^']*'|\bAS\b/gi)].find(([word]) => word.toUpperCase() === 'AS');
  return as && /^CREATE (OR REPLACE )?MATERIALIZED/i.test(definition) ? definition.slice(Number(as.index) + 2).trim() : '';
}

/** @param {Relation} relation @param {AbortSignal} signal */
export async function plan(relation, signal) {
  if (!relation.may_read || !relation.owns) return h('section', 'card', empty('lock', 'Only its owner sees the plan'));
  const [{definition}] = await sql(`SELECT definition FROM dataprism.relations WHERE ${isNamed(relation)}`, {signal});
  const all = `SELECT * FROM ${sqlName(relation)}`;
  return [
    panel(signal, {title: 'Plan of its query', seconds: Infinity, render: asText, sql: `EXPLAIN ${queryOf(definition) || all}`}),
    isMaintained(relation)
      && panel(signal, {title: 'Operators that keep it up to date', seconds: 5, render: operators, sql: `EXPLAIN ANALYZE ${all} LIMIT 0`}),
  ];
}
