// The answer to "why is this row here?", and to "why is it not?".

import {query, sql} from '../core/api.js';
import {h, put} from '../core/dom.js';
import {time} from '../core/format.js';
import {fullName, isNamed, literal, quoted, sqlName} from '../core/names.js';
import {turns} from '../core/poll.js';
import {cells} from '../core/rows.js';
import {button} from './buttons.js';
import {sqlButton} from './code.js';
import {openDialog} from './dialog.js';
import {badge, field, loading, muted, notice, problem} from './parts.js';
import {rowsTable} from './result.js';

/** @typedef {Record<string, string>} Line a row of TRACE, with '' for NULL */

/** @param {Line[]} lines of one list */
function list(lines) {
  const [{part, step, relation, source, detail, _offset: offset}] = lines;
  if (part === 'note') return step === 'limit' ? h('p', 'muted', detail) : notice('warn', detail);
  const title = {row: 'Rows', record: `Made from ${source}`, change: 'Changes'}[part] || `Dropped in ${relation}`;
  const shown = lines.filter(line => line.data);
  const rows = shown.map(line => cells(line.data).values);
  /** @type {[string, (line: Line) => Child][]} */
  const before = part === 'change' ? [['Time', line => (line.time ? time(line.time) : 'at first')], ['Change', line => [badge(line.step), ' ', line.detail]]]
    : offset ? [['Offset', line => `${source} ${line._partition}:${line._offset}`], ['Appended', line => time(line.time)]] : [];
  return h('section', {class: 'finding', 'aria-label': title},
    h('div', 'lead', h('h3', '', title), part === 'dropped' && [h('span', 'badge warn', step), muted(detail)]),
    rows.length > 0 && rowsTable(cells(shown[0].data).names, rows, [],
      before.map(([name, cell]) => ({title: name, cell: row => cell(shown[rows.indexOf(row)])}))));
}

/** @param {Answer} answer */
function report({columns, rows}) {
  /** @type {Map<string, Line[]>} */
  const lists = new Map();
  for (const row of rows) {
    const line = Object.fromEntries(row.map(({kind, text}, place) => [columns[place], kind === 'null' ? '' : text]));
    const key = ['row', 'change'].includes(line.part) ? line.part : JSON.stringify([line.part, line.step, line.relation, line.source, line.detail]);
    lists.set(key, [...(lists.get(key) || []), line]);
  }
  return [!lists.has('row') && notice('warn', 'No row meets the condition.'), [...lists.values()].map(list)];
}

/** @param {Relation} relation @param {string} [condition] without one, it asks for one */
export function openTrace(relation, condition) {
  const input = h('input', {value: condition, spellcheck: 'false', placeholder: `${quoted(relation.key[0] || 'id')} = …`});
  const body = h('div', {class: 'stack', 'aria-live': 'polite'}, muted('Describe a row that is there, or one that you miss.'));
  const statement = () => `TRACE ${sqlName(relation)}${input.value.trim() && ` WHERE ${input.value.trim()}`}\nLIMIT 50`;
  async function run() {
    const life = next();
    put(body, loading());
    const shown = await query(statement(), life, {most: 20000}).then(report, problem);
    if (!life.aborted) put(body, shown);
  }
  input.onkeydown = event => {
    if (event.key === 'Enter') run();
  };
  const {signal} = openDialog(`Trace of ${fullName(relation)}`, 'trace',
    h('div', 'controls', field('Where', input), button('Trace', run, {style: 'primary'}), sqlButton('this trace', () => [statement()])), body);
  const next = turns(signal);
  input.focus();
  if (condition !== undefined) run();
}

/**
 * Traces a row by its key. Without one, it goes by all values that can be compared.
 * @param {Relation} relation @param {string[]} columns @param {Cell[]} row
 */
export async function traceRow(relation, columns, row) {
  const plain = await sql(`SELECT column_name FROM dataprism.columns WHERE ${isNamed(relation)} AND type !~ '^json|]$' ORDER BY position`);
  const names = plain.map(one => one.column_name).filter(name => columns.includes(name));
  const hasKey = relation.key.length > 0 && relation.key.every(name => names.includes(name));
  openTrace(relation, (hasKey ? relation.key : names).flatMap(name => {
    const {kind, text} = row[columns.indexOf(name)];
    if (kind === 'null') return `${quoted(name)} IS NULL`;
    if (kind !== 'text' && /^(-?\d+|true|false)$/.test(text)) return `${quoted(name)} = ${text}`;
    // The field has only one line.
    const escaped = `E${literal(text).replaceAll('\\', '\\\\').replaceAll('\n', '\\n').replaceAll('\r', '\\r')}`;
    return kind === 'other' ? [] : `${quoted(name)} = ${/[\r\n]/.test(text) ? escaped : literal(text)}`;
  }).join(' AND '));
}
