// The steps of a new source: the preview, its statement, and a first view.

import {sql} from '../core/api.js';
import {h, put} from '../core/dom.js';
import {capital} from '../core/format.js';
import {address, idOf, isNamed, quoted, sqlName} from '../core/names.js';
import {cells} from '../core/rows.js';
import {button, linkButton} from '../ui/buttons.js';
import {makeEditor} from '../ui/editor.js';
import {card, empty, field, notice, problem, select} from '../ui/parts.js';
import {rowsTable} from '../ui/result.js';

/** @param {string[]} records objects in JSON, or other texts @param {string[]} notes @param {string[]} refused */
export function previewCard(records, notes, refused) {
  const rows = records.every(record => /^\{.*\}$/s.test(record)) ? records.map(cells) : [];
  const isTable = rows.length > 0 && rows.every(row => row.names.join() === rows[0].names.join());
  return card('Preview', null, refused.map(text => notice('warn', `Refused: ${text}`)),
    isTable ? rowsTable(rows[0].names, rows.map(row => row.values))
      : records.length ? h('pre', 'code plain', records.join('\n')) : empty('list', 'No records to show'),
    notes.length > 0 && h('footer', 'muted', notes.map(note => h('p', '', capital(note)))));
}

/**
 * A statement that the user may change, and a button that runs it.
 * @param {AbortSignal} signal @param {{title: string, text: string, label: string, list: string}} step `list` finds what was created
 * @param {(created: Row) => unknown} then If it fails, the next try does not run the statement again.
 */
async function statementStep(signal, {title, text, label, list}, then) {
  const trouble = h('div');
  /** @type {Row | undefined} */
  let created;
  const go = button(label, async () => {
    put(trouble);
    try {
      if (!created) {
        const before = new Set((await sql(list)).map(idOf));
        await sql(editor.getValue());
        const made = (await sql(list)).filter(row => !before.has(idOf(row)));
        created = made.find(row => editor.getValue().toLowerCase().includes(row.name.toLowerCase().replaceAll('"', '""')));
      }
      if (created) await then(created);
      else put(trouble, notice('warn', 'The statement has run, but it has created nothing of this kind.'));
    } catch (error) {
      put(trouble, problem(error));
      markError(error);
    }
  }, {style: 'primary'});
  const {element, editor, markError} = await makeEditor(signal, {label: title, text, onRun: () => go.click()});
  const footer = h('footer', 'actions', go);
  return {element: card(title, null, element, trouble, footer), footer, editor, focus: () => go.focus()};
}

/** @param {AbortSignal} signal @param {string} text @param {string} label @param {(table: Row) => unknown} then */
export const createStep = (signal, text, label, then) =>
  statementStep(signal, {title: 'Statement', text, label, list: 'SELECT schema, name, topic FROM dataprism.sources'}, then);

/**
 * Offers a view that sums the new table up, and then shows its chart.
 * @param {AbortSignal} signal @param {Row} row the table's
 */
export async function viewStep(signal, row) {
  const table = {schema: row.schema, name: row.name};
  const columns = await sql(`SELECT column_name, type FROM dataprism.columns WHERE ${isNamed(table)} ORDER BY position`, {signal});
  const isId = (/** @type {Row} */ column) => /(^|_)id$/i.test(column.column_name);
  const groups = [...columns.filter(column => column.type === 'text' && !isId(column)), ...columns].map(column => column.column_name);
  const sums = columns.filter(column => /int|numeric|double|real/.test(column.type) && !/interval|\[/.test(column.type) && !isId(column))
    .map(column => `sum(${quoted(column.column_name)})`);
  let [group, measure] = [groups[0], sums[0] || 'count(*)'];
  function text() {
    const isTime = columns.some(column => column.column_name === group && column.type.startsWith('timestamp'));
    return `CREATE MATERIALIZED VIEW ${sqlName({...table, name: `${table.name}_by_${group}`})} AS
SELECT ${isTime ? `date_trunc('hour', ${quoted(group)}) AS ` : ''}${quoted(group)}, ${measure} AS ${group === 'total' ? 'value' : 'total'}
FROM ${sqlName(table)}
GROUP BY 1;`;
  }
  const step = await statementStep(signal, {
    title: 'A first view', text: text(), label: 'Create the view and chart it', list: 'SELECT schema, name FROM dataprism.views',
  }, view => (location.hash = address('relations', view.schema, view.name, 'chart')));
  step.element.children[0].after(h('div', 'controls',
    field('Show', select([...sums, 'count(*)'], measure, option => step.editor.setValue((measure = option) && text()))),
    field('By', select([...new Set(groups)], group, option => step.editor.setValue((group = option) && text())))));
  step.footer.prepend(linkButton('Only open the table', address('relations', table.schema, table.name, 'rows')));
  return step;
}
