// The node's answers to "why is this late?" and "what if this stops?".

import {session} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {capital, interval, plural} from '../core/format.js';
import {literal} from '../core/names.js';
import {turns} from '../core/poll.js';
import {button} from './buttons.js';
import {sqlButton} from './code.js';
import {openDialog} from './dialog.js';
import {live} from './panel.js';
import {badge, field, notice, select} from './parts.js';

/**
 * A row of `EXPLAIN WHY` or `dataprism.causes`.
 * @param {Row} row @param {Child} [subject]
 */
export function cause(row, subject) {
  if (row.problem === 'none') return notice('good', capital(row.finding || 'It keeps up.'));
  const helps = row.helps && row.helps !== 'nothing' ? `More ${row.helps} would help. ` : '';
  return h('div', 'finding',
    h('div', 'lead', subject, badge(row.problem), h('strong', '', capital(row.cause || '')), row.subject && h('code', '', row.subject)),
    h('p', '', capital(row.finding || '')), h('p', 'muted', row.advice ? capital(row.advice) : helps));
}

/** @type {[string, string[]][]} */
const aspects = [
  ['What is affected', ['table', 'view', 'sink']], ['Promises', ['promise']], ['Buffers, in the order in which they fill', ['buffer']],
  ['Memory', ['memory']], ['Catching up', ['catch-up']],
];

/** @param {Row[]} rows */
const subjects = rows => rows.slice(0, 40).map(row => row.subject).join(', ') + (rows.length > 40 ? ` and ${rows.length - 40} more` : '');

/** @param {Row[]} rows @returns {Row[][]} those with the same fate */
function grouped(rows) {
  const fate = (/** @type {Row} */ row) => [row.outcome, row.after, row.detail].join();
  return [...new Set(rows.map(fate))].map(one => rows.filter(row => fate(row) === one));
}

/** @param {Row[]} rows */
function impact(rows) {
  const unharmed = rows.filter(row => row.outcome === 'goes on');
  const line = (/** @type {Row[]} */ [row, ...alike]) => h('div', 'finding',
    h('div', 'lead', badge(row.outcome), h('strong', '', alike.length ? plural(alike.length + 1, 'relation') : row.subject),
      row.after && h('span', 'when', `${row.aspect === 'catch-up' ? '' : 'after '}${interval(row.after)}`)),
    alike.length > 0 && h('p', '', subjects([row, ...alike])), h('p', 'muted', capital(row.detail || '').replace(/^It /, alike.length ? 'Each ' : 'It ')));
  return [
    aspects.map(([title, kinds]) => {
      const found = rows.filter(row => kinds.includes(row.aspect) && row.outcome !== 'goes on');
      return found.length > 0 && h('section', '', h('h3', '', title), (kinds.includes('view') ? grouped(found) : found.map(row => [row])).map(line));
    }),
    unharmed.length > 0 && h('section', '', h('h3', '', 'What goes on'), h('p', 'muted', subjects(unharmed))),
  ];
}

/**
 * @param {string} label @param {string} name the thing, as the title calls it @param {string} target as `EXPLAIN STOP` takes it
 * @param {{style?: string, onRows?: (rows: Row[]) => void}} options `onRows` gets each answer, and no rows at the end
 */
export function whatIfButton(label, name, target, {style, onRows = () => undefined} = {}) {
  return button(label, () => {
    const [body, outages] = [h('div', 'impact'), ['1 minute', '10 minutes', '1 hour', '1 day', '7 days']];
    let text = '';
    /** @param {string} outage */
    function ask(outage) {
      text = `EXPLAIN STOP ${target} FOR ${literal(outage)}`;
      put(body, live(next(), text, Infinity, rows => {
        onRows(rows);
        return impact(rows);
      }));
    }
    const {signal} = openDialog(`What if ${name} stops?`, 'drawer',
      h('div', 'controls', field('For', select(outages, '1 hour', ask)), sqlButton('this forecast', () => [text])),
      body, h('p', 'muted', 'This is a forecast from measured rates. Nothing is stopped.'));
    const next = turns(signal);
    signal.addEventListener('abort', () => onRows([]));
    ask('1 hour');
  }, {icon: 'stop', style, refusal: !session.may_operate && 'This needs the role operator.'});
}
