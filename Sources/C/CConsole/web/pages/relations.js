// All relations, as a list that can be searched.

import {figuresSQL, stateOf} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {bytes, compact, count, rate, seconds} from '../core/format.js';
import {idOf, literal} from '../core/names.js';
import {turns} from '../core/poll.js';
import {linkButton} from '../ui/buttons.js';
import {sqlButton} from '../ui/code.js';
import {live} from '../ui/panel.js';
import {badge, card, empty, heading, muted, relationLink, select, table} from '../ui/parts.js';

const shownMax = 100;

/** @type {Record<string, string>} */
const orders = {
  'By name': 'name, schema', 'Largest first': 'v.memory DESC NULLS LAST, name', 'Busiest first': 't.rows_in DESC NULLS LAST, name',
  'Stalest first': 'f.freshness DESC NULLS LAST, name',
};

/** @type {Column[]} */
const columns = [
  {title: 'Name', cell: row => relationLink(row, row.kind)},
  {title: 'Kind', cell: row => muted(row.kind)},
  {title: 'State', cell: row => badge(stateOf(row))},
  {title: 'Rows in', cell: row => rate(row.rows_in), style: 'number'},
  {title: 'Lag', cell: row => compact(row.lag), style: 'number'},
  {title: 'Freshness', cell: row => seconds(row.freshness), style: 'number'},
  {title: 'Rows', cell: row => count(row.rows), style: 'number'},
  {title: 'Memory', cell: row => bytes(row.memory), style: 'number'},
];

/** @type {Page} */
export async function page(root, signal, path) {
  if (path.length > 1) return (await import('./relation.js')).page(root, signal, path);
  const [body, next] = [h('div'), turns(signal)];
  let [order, text, timer] = ['By name', '', 0];
  const search = h('input', {type: 'search', placeholder: 'Filter by name', 'aria-label': 'Filter by name', oninput() {
    clearTimeout(timer);
    timer = setTimeout(show, 150);
  }});
  function show() {
    const part = search.value.trim().toLowerCase();
    const condition = part && `\nWHERE strpos(lower(replace(schema || '.', 'public.', '') || name), ${literal(part)}) > 0`;
    text = `${figuresSQL}${condition}\nORDER BY ${orders[order]} LIMIT ${shownMax + 1}`;
    put(body, live(next(), text, 3, rows => {
      if (rows.length) {
        return [table(rows.slice(0, shownMax), columns, idOf),
          rows.length > shownMax && h('footer', 'muted', `These are the first ${shownMax}. Filter by name to see others.`)];
      }
      return part ? empty('search', 'No relation has such a name') : empty('list', 'No relations yet', linkButton('Add a source', '#/new'));
    }));
  }
  const sorter = select(Object.keys(orders), order, option => {
    order = option;
    show();
  });
  sorter.setAttribute('aria-label', 'Order');
  put(root, heading('Relations', 'The tables, views and sinks on which you have a right.'),
    card('All relations', [search, sorter, sqlButton('All relations', () => [text])], body));
  return show();
}
