// Shows the answer to a user's query, as a table or as a chart.

import {rowsMax} from '../core/api.js';
import {h, patch, put} from '../core/dom.js';
import {count, plural, seconds} from '../core/format.js';
import {makeChart} from './chart.js';
import {empty, field, notice, select, table} from './parts.js';

const cellLengthMax = 2000;
/** How many answers are remembered, to draw a single row over time. */
const pastMax = 120;

/** @param {Cell} cell */
function value({kind, text}) {
  return h('span', kind === 'null' ? 'null' : 'value', text.length > cellLengthMax ? `${text.slice(0, cellLengthMax)}…` : text);
}

/** @param {Cell[][]} rows @param {number} place */
const isNumeric = (rows, place) =>
  rows.some(row => row[place].kind === 'number') && rows.every(row => /^(NULL|NaN|-?Infinity)$/.test(row[place].text) || row[place].kind === 'number');

/** @param {string[]} columns @param {Cell[][]} rows @param {Column<Cell[]>[]} more */
export function rowsTable(columns, rows, more = []) {
  const shown = table(rows, [...columns.map((title, place) => /** @type {Column<Cell[]>} */ (
    {title, cell: row => value(row[place]), style: isNumeric(rows, place) ? 'number' : undefined})), ...more]);
  shown.classList.add('data');
  shown.tabIndex = 0;
  return shown;
}

/** @param {Answer} answer */
export const summary = answer =>
  `${answer.isCut ? `The first ${count(rowsMax)} rows` : plural(answer.rows.length, 'row')} · ${seconds(answer.milliseconds / 1000)}`;

/** @param {Answer} answer */
const staleNotice = answer => answer.stale.length > 0 && notice('warn', `These rows are stale, because of ${answer.stale.join(', ')}.`);

/** @typedef {{element: HTMLElement, show: (answer: Answer) => void}} Display */

/** @returns {Display} */
export function tableDisplay() {
  const element = h('div');
  return {element, show(answer) {
    const lines = answer.rows.map(row => row[0].text).join('\n');
    patch(element, staleNotice(answer),
      !answer.hasRows ? notice('good', lines || 'Done')
        : answer.columns.join() === 'QUERY PLAN' ? h('pre', 'code plain', lines)
          : [rowsTable(answer.columns, answer.rows), !answer.rows.length && empty('list', 'No rows')]);
  }};
}

const [clock, allNumbers] = ['the time of the answer', 'all numbers'];

/** @param {AbortSignal} signal @returns {Display} */
export function chartDisplay(signal) {
  const chart = makeChart(signal);
  const [controls, note] = [h('div', 'controls'), h('div')];
  const choice = {across: '', up: '', kind: ''};
  let shape = '';
  /** @type {{label: string, row: Cell[]}[]} */
  let past = [];
  /** @type {Answer} */
  let last;

  /** @param {string} name */
  const isTime = name => last.rows.some(row => /^\d{4}-\d\d-\d\d/.test(row[last.columns.indexOf(name)].text));
  const numbers = () => last.columns.filter((_, place) => isNumeric(last.rows, place));

  function choose() {
    const others = last.columns.filter(name => !numbers().includes(name));
    choice.across = others.find(isTime) || others[0] || (last.rows.length > 1 && last.columns.length > 1 ? last.columns[0] : clock);
    choice.up = numbers().find(name => name !== choice.across) || allNumbers;
    choice.kind = choice.across === clock || isTime(choice.across) ? 'line' : 'bar';
    /** @param {string} label @param {keyof choice} name @param {string[]} options */
    const control = (label, name, options) => field(label, select(options, choice[name], option => {
      choice[name] = option;
      draw();
    }));
    put(controls, control('Show', 'up', [...numbers(), allNumbers]), control('By', 'across', [...last.columns, clock]),
      control('As', 'kind', ['bar', 'line']));
  }

  function draw() {
    const across = last.columns.indexOf(choice.across);
    const points = across < 0 ? past : last.rows.map(row => ({label: row[across].text, row}));
    if (across >= 0 && isTime(choice.across)) points.sort((one, other) => one.label.localeCompare(other.label));
    const names = choice.up === allNumbers ? numbers().filter(name => name !== choice.across) : [choice.up];
    const isOneDay = across >= 0 && isTime(choice.across) && points.every(({label}) => label.startsWith(points[0].label.slice(0, 10) + ' '));
    chart.draw({
      kind: choice.kind, labels: points.map(({label}) => label.slice(isOneDay ? 11 : 0, 40)),
      series: names.map(name => ({name, values: points.map(({row}) => {
        const {kind, text} = row[last.columns.indexOf(name)];
        return kind === 'number' ? Number(text) : null;
      })})),
    });
  }

  return {element: h('div', '', note, controls, chart.element), show(answer) {
    last = answer;
    const canDraw = numbers().length > 0;
    controls.hidden = chart.element.hidden = !canDraw;
    patch(note, staleNotice(answer), !canDraw && empty('chart', 'Nothing to draw', 'A chart needs rows with a column of numbers.'));
    if (!canDraw) return;
    if (shape !== answer.columns.join()) {
      [shape, past] = [answer.columns.join(), []];
      choose();
    }
    past = [...past.slice(1 - pastMax), {label: new Date().toLocaleTimeString('en-GB'), row: answer.rows[0]}];
    draw();
  }};
}
