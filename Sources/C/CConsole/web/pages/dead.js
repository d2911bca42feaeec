// Dead letters: what was refused and why, and what to do about it.

import {query, sql} from '../core/api.js';
import {loadRelations, serves} from '../core/catalog.js';
import {h, patch, put} from '../core/dom.js';
import {count, time} from '../core/format.js';
import {address, fullName, idOf, literal, sqlName} from '../core/names.js';
import {poll} from '../core/poll.js';
import {button, done, linkButton} from '../ui/buttons.js';
import {code, sqlButton} from '../ui/code.js';
import {confirm} from '../ui/dialog.js';
import {icon} from '../ui/icons.js';
import {panel} from '../ui/panel.js';
import {badge, card, empty, field, heading, muted, problem, table} from '../ui/parts.js';
import {tableDisplay} from '../ui/result.js';

const ownersSQL = `SELECT schema, name, 'table' AS kind, late + skewed + malformed AS letters FROM dataprism.sources
WHERE late + skewed + malformed > 0 AND ${serves}
UNION ALL SELECT schema, name, 'materialized view', dead_letters FROM dataprism.views WHERE dead_letters > 0 AND ${serves}
UNION ALL SELECT schema, name, 'sink', NULL FROM dataprism.sinks
ORDER BY letters DESC NULLS LAST, name`;

/** A letter has only so much of its record. */
const recordBytesMax = 4096;

/** @param {Relation} relation @param {AbortSignal} signal */
function ofTable(relation, signal) {
  const letters = sqlName({...relation, name: `${relation.name}.dead`});
  const options = {style: 'small', refusal: !relation.owns && 'This is for the table’s owner.'};
  const statement = (/** @type {string} */ verb, /** @type {string} */ rest) => `${verb} DEAD LETTERS OF ${sqlName(relation)} ${rest}`;
  const run = async (/** @type {string} */ text) => done((await sql(text)).map(row => Object.values(row).join(' ')).join('. ').replace('NOTICE: ', ''));
  /** @param {string} label @param {string} verb @param {string} condition @param {string} effect */
  const action = (label, verb, condition, effect) => button(label, async () => {
    const text = statement(verb, `WHERE ${condition}`);
    if (await confirm(`${label}?`, [h('p', '', effect), code(text)], label, verb === 'DISMISS')) await run(text);
  }, options);
  /** @param {Row} row @param {string} condition */
  const actions = (row, condition, suffix = '') => [
    row.reason !== 'malformed' && action(`Retry${suffix}`, 'RETRY', condition, 'The records then count, and the views behind the table follow.'),
    action(`Dismiss${suffix}`, 'DISMISS', condition, 'The records will never count.'),
  ];
  const place = (/** @type {Row} */ row) => `_partition = ${row._partition} AND _offset = ${row._offset}`;
  const correct = (/** @type {Row} */ row) => button('Correct', async () => {
    const record = h('textarea', {rows: 5, spellcheck: 'false'}, row.record);
    const isCut = new Blob([row.record]).size >= recordBytesMax - 3;
    const form = field('Record', record, isCut ? 'The letter has only the beginning of its record. Add the rest.' : row.message);
    if (await confirm('Correct the record', form, 'Correct and retry')) {
      await run(statement('CORRECT', `SET record = ${literal(record.value)} WHERE ${place(row)}`));
    }
  }, options);
  const newest = panel(signal, {
    title: 'The newest 50', seconds: 5,
    sql: `SELECT _partition, _offset, _append_time::timestamptz AS time, reason, message, record\nFROM ${letters} ORDER BY time DESC, _offset DESC LIMIT 50`,
    render(rows) {
      newest.hidden = !rows.length;
      return table(rows, [
        {title: 'Time', cell: row => time(row.time)}, {title: 'Reason', cell: row => badge(row.reason)},
        {title: 'Record', cell: row => [h('code', '', row.record), h('p', 'muted', row.message)], style: 'prose'},
        {title: 'Actions', cell: row => [correct(row), actions(row, place(row))], style: 'actions'},
      ], place);
    },
  });
  return [panel(signal, {
    title: 'By reason', sql: `SELECT reason, count(*) AS letters, min(message) AS example\nFROM ${letters} GROUP BY reason ORDER BY reason`, seconds: 5,
    render: rows => (rows.length ? table(rows, [
      {title: 'Reason', cell: row => badge(row.reason)}, {title: 'Open', cell: row => count(row.letters), style: 'number'},
      {title: 'For example', cell: row => muted(row.example), style: 'prose'},
      {title: 'Actions', cell: row => actions(row, `reason = ${literal(row.reason)}`, ' all'), style: 'actions'},
    ], row => row.reason) : empty('check', 'No letter is open')),
  }), newest];
}

/** @param {Relation} relation @param {AbortSignal} signal */
function ofOther(relation, signal) {
  const text = `SELECT * FROM ${sqlName({...relation, name: `${relation.name}.dead`})} LIMIT 200`;
  const [display, trouble] = [tableDisplay(), h('div')];
  poll(signal, 5, async () => {
    display.show(await query(text, signal));
    patch(trouble);
  }, error => patch(trouble, problem(error)));
  return card('Letters', sqlButton('Letters', () => [text]), trouble, display.element, h('footer', 'muted', relation.kind === 'sink'
    ? 'The target has refused these rows. ALTER SINK … RESYNC writes all rows anew.' : 'Each goes when you mend its row, or the view.'));
}

/** @type {Page} */
export async function page(root, signal, [schema, name]) {
  const relation = name && (await loadRelations(signal)).get(idOf({schema, name}));
  if (relation) {
    return put(root, heading(`Dead letters of ${fullName(relation)}`, 'Nothing that is refused is lost.', linkButton('All dead letters', '#/dead')),
      !relation.may_read_dead_letters ? h('section', 'card', empty('lock', 'You may not read them', 'They need SELECT on what they come from.'))
        : (relation.kind === 'table' ? ofTable : ofOther)(relation, signal));
  }
  return put(root, heading('Dead letters', 'Records that a table has refused, and rows on which a view or a sink has failed.'),
    panel(signal, {title: 'Where they are', sql: ownersSQL, render: rows => (rows.length ? table(rows, [
      {title: 'Relation', cell: row => h('a', {class: 'name', href: address('dead', row.schema, row.name)},
        icon(row.kind), h('span', '', fullName({schema: row.schema, name: row.name})))},
      {title: 'Kind', cell: row => muted(row.kind)}, {title: 'Refused so far', cell: row => count(row.letters), style: 'number'},
    ], idOf) : empty('check', 'Nothing was refused', 'A record that is malformed, late or too far ahead would appear here.'))}));
}
