// Shows the answer to a user's query as a table, and saves it.

import {Refusal, query, rowsMax} from '../core/api.js';
import {saveCSV} from '../core/csv.js';
import {h, patch} from '../core/dom.js';
import {count, plural, seconds} from '../core/format.js';
import {button} from './buttons.js';
import {empty, notice, table} from './parts.js';

const cellLengthMax = 2000;
const savedRowsMax = 500000;

/** @param {Cell} cell */
function value({kind, text}) {
  return h('span', kind === 'null' ? 'null' : 'value', text.length > cellLengthMax ? `${text.slice(0, cellLengthMax)}…` : text);
}

/** @param {Cell[][]} rows @param {number} place */
export const isNumeric = (rows, place) =>
  rows.some(row => row[place].kind === 'number') && rows.every(row => /^(NULL|NaN|-?Infinity)$/.test(row[place].text) || row[place].kind === 'number');

/** @param {string[]} columns @param {Cell[][]} rows @param {Column<Cell[]>[]} more @param {Column<Cell[]>[]} before */
export function rowsTable(columns, rows, more = [], before = []) {
  const shown = table(rows, [...before, ...columns.map((title, place) => /** @type {Column<Cell[]>} */ (
    {title, cell: row => value(row[place]), style: isNumeric(rows, place) ? 'number' : undefined})), ...more]);
  shown.classList.add('data');
  shown.tabIndex = 0;
  return shown;
}

/** @param {Answer} answer */
export const summary = answer =>
  `${answer.isCut ? `The first ${count(rowsMax)} rows` : plural(answer.rows.length, 'row')} · ${seconds(answer.milliseconds / 1000)}`;

/** @param {Answer} answer */
export const notices = answer => [
  answer.stale.length > 0 && notice('warn', `These rows are stale, because of ${answer.stale.join(', ')}.`),
  answer.notice !== '' && notice('warn', answer.notice),
];

/** @typedef {{element: HTMLElement, show: (answer: Answer) => void}} Display */

/** @param {(columns: string[], row: Cell[]) => Child} [action] what comes before each row @returns {Display} */
export function tableDisplay(action) {
  const element = h('div');
  return {element, show(answer) {
    const lines = answer.rows.map(row => row[0].text).join('\n');
    patch(element, notices(answer),
      !answer.hasRows ? notice('good', lines || 'Done')
        : answer.columns.join() === 'QUERY PLAN' ? h('pre', 'code plain', lines)
          : [rowsTable(answer.columns, answer.rows, [], action && [{title: 'Actions', style: 'actions', cell: row => action(answer.columns, row)}]),
            !answer.rows.length && empty('list', 'No rows')]);
  }};
}

/**
 * Saves all rows, also those that are not shown.
 * @param {string} name @param {AbortSignal} signal @param {() => Answer | string} source the whole answer, or its query
 * @param {string | false} [refusal]
 */
export const csvButton = (name, signal, source, refusal, isTyped = false) => button('CSV', async () => {
  const given = source();
  const answer = typeof given === 'string' ? await query(given, signal, {most: savedRowsMax, isTyped}) : given;
  if (answer.isCut) {
    throw new Refusal(413, {message: `There are more than ${count(savedRowsMax)} rows.`, hint: 'Add a LIMIT, or use dataprism sql --csv.'});
  }
  saveCSV(name, answer);
}, {icon: 'download', style: 'small', refusal});
