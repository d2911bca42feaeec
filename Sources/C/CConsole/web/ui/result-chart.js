// Shows the answer to a user's query as a chart, with a series for each group.

import {h, patch, put} from '../core/dom.js';
import {count} from '../core/format.js';
import {localTime, timeOf} from '../core/times.js';
import {makeChart} from './chart.js';
import {empty, field, select} from './parts.js';
import {isNumeric, notices} from './result.js';

/** How many answers are remembered, to draw rows over time. */
const pastMax = 120;
const seriesMax = 12;
const [clock, allNumbers, allTexts, nothing] = ['the time of the answer', 'all numbers', 'all texts', 'nothing'];

/** @typedef {{label: string, time: number, row: Cell[]}} Point */

/**
 * Gives the points of all groups common places on the axis. Nothing is added up: a second point of a group gets a second place.
 * @param {Point[]} points @param {number[]} by the columns of the groups @param {[string, number][]} shown names and columns
 */
function pivot(points, by, shown) {
  /** @type {Point[]} */
  const places = [];
  /** @type {Map<string, number[]>} */
  const byLabel = new Map();
  /** @type {Map<string, Map<number, Cell[]>>} */
  const groups = new Map();
  for (const point of points) {
    const name = by.map(column => point.row[column].text).join(', ');
    const [rows, known] = [groups.get(name) || new Map(), byLabel.get(point.label) || []];
    if (known.every(place => rows.has(place))) known.push(places.push(point) - 1);
    groups.set(name, rows.set(known.find(place => !rows.has(place)), point.row));
    byLabel.set(point.label, known);
  }
  const series = [...groups].flatMap(([group, rows]) => shown.map(([name, column]) => ({
    name: !by.length ? name : shown.length > 1 ? `${group}: ${name}` : group,
    values: places.map((_, place) => {
      const row = rows.get(place);
      return row && row[column].kind === 'number' ? Number(row[column].text) : null;
    }),
  })));
  return {places, series};
}

/** @param {AbortSignal} signal @returns {import('./result.js').Display} */
export function chartDisplay(signal) {
  const chart = makeChart(signal);
  const [controls, note, rest] = [h('div', 'controls'), h('div'), h('footer', {class: 'muted', hidden: true})];
  const choice = {across: '', up: '', group: '', kind: ''};
  let shape = '';
  /** @type {Point[][]} */
  let past = [];
  /** @type {Answer} */
  let last;

  const placeOf = (/** @type {string} */ name) => last.columns.indexOf(name);
  const isTime = (/** @type {string} */ name) => name === clock || last.rows.some(row => !isNaN(timeOf(row[placeOf(name)].text)));
  const numbers = () => last.columns.filter((_, place) => isNumeric(last.rows, place));
  const texts = () => last.columns.filter(name => name !== choice.across && !numbers().includes(name) && !isTime(name));
  /** @param {string[]} names */
  const variety = (...names) => new Set(last.rows.map(row => JSON.stringify(names.map(name => row[placeOf(name)])))).size;

  /** The column that tells the rows of one place apart. */
  function likelyGroup() {
    const isRepeated = variety(choice.across) < last.rows.length;
    if (!isRepeated) return (isTime(choice.across) && texts().find(name => variety(name) <= seriesMax)) || nothing;
    return [...texts(), ...(texts().length ? [] : numbers().slice(0, -1))].find(name => variety(choice.across, name) === last.rows.length)
      || (texts().length > 1 ? allTexts : texts()[0] || nothing);
  }

  function choose() {
    const others = last.columns.filter(name => !numbers().includes(name));
    choice.across = others.find(isTime) || others[0] || (last.rows.length > 1 && last.columns.length > 1 ? last.columns[0] : clock);
    choice.group = likelyGroup();
    choice.up = numbers().find(name => name !== choice.across && name !== choice.group) || allNumbers;
    choice.kind = isTime(choice.across) ? 'line' : 'bar';
    showControls();
  }

  function showControls() {
    /** @param {string} label @param {keyof choice} name @param {string[]} options */
    const control = (label, name, options) => field(label, select(options, choice[name], option => {
      choice[name] = option;
      if (name === 'across') controls.querySelectorAll('select')[2].value = choice.group = likelyGroup();
      draw();
    }));
    put(controls, control('Show', 'up', [...numbers(), allNumbers]), control('By', 'across', [...last.columns, clock]),
      control('Split by', 'group', [nothing, ...last.columns, allTexts]), control('As', 'kind', ['bar', 'line']));
  }

  function draw() {
    const [across, isOverTime] = [placeOf(choice.across), isTime(choice.across)];
    const by = (choice.group === allTexts ? texts() : [choice.group]).map(placeOf).filter(place => place >= 0);
    let points = across < 0 ? past.flatMap(answer => (by.length ? answer : answer.slice(0, 1)))
      : last.rows.map(row => ({label: row[across].text, time: timeOf(row[across].text), row}));
    if (isOverTime) points = points.filter(({time}) => !isNaN(time)).sort((one, other) => one.time - other.time);
    const names = choice.up === allNumbers ? numbers().filter(name => name !== choice.across && name !== choice.group) : [choice.up];
    const {places, series} = pivot(points, by, names.map(name => [name, placeOf(name)]));
    const largest = series.map(one => ({...one, size: one.values.map(Number).reduce((sum, value) => sum + Math.abs(value), 0)}))
      .sort((one, other) => other.size - one.size).slice(0, seriesMax);
    rest.hidden = series.length <= seriesMax;
    patch(rest, `These are the ${seriesMax} largest of ${count(series.length)} series.`);
    chart.draw({
      kind: choice.kind, labels: places.map(({label}) => label.slice(0, 40)), hasGroups: by.length > 0,
      times: isOverTime ? places.map(({time}) => time) : undefined,
      // By name, so that each keeps its colour.
      series: largest.sort((one, other) => one.name.localeCompare(other.name, 'en', {numeric: true})),
    });
  }

  return {element: h('div', '', note, controls, chart.element, rest), show(answer) {
    last = answer;
    const canDraw = numbers().length > 0;
    controls.hidden = chart.element.hidden = rest.hidden = !canDraw;
    patch(note, notices(answer), !canDraw && empty('chart', 'Nothing to draw', 'A chart needs rows with a column of numbers.'));
    if (!canDraw) return;
    if (shape !== answer.columns.join()) {
      [shape, past] = [answer.columns.join(), []];
      choose();
    }
    const [label, time] = [new Date().toLocaleTimeString('en-GB'), localTime(new Date())];
    past = [...past.slice(1 - pastMax), answer.rows.slice(0, 100).map(row => ({label, time, row}))];
    draw();
  }};
}
