// One relation: its figures, SQL, rows, plan and history.

import {query, sql} from '../core/api.js';
import {figuresSQL, isMaintained, loadRelations, stateOf} from '../core/catalog.js';
import {h, patch, put} from '../core/dom.js';
import {bytes, capital, compact, count, date, rate, seconds, time} from '../core/format.js';
import {address, fullName, idOf, isNamed, literal, quoted, sqlName} from '../core/names.js';
import {poll, refresh} from '../core/poll.js';
import {localTime} from '../core/times.js';
import {cause, whatIfButton} from '../ui/answers.js';
import {button, linkButton} from '../ui/buttons.js';
import {makeChart} from '../ui/chart.js';
import {code, openInEditor, sqlButton} from '../ui/code.js';
import {panel, tiles} from '../ui/panel.js';
import {badge, card, empty, facts, field, heading, loading, muted, notice, problem, relationLink, select, table, tabs} from '../ui/parts.js';
import {csvButton, summary, tableDisplay} from '../ui/result.js';
import {chartDisplay} from '../ui/result-chart.js';
import {openTrace, traceRow} from '../ui/trace.js';
import {changesPanel} from './history.js';
import {plan} from './relation-plan.js';

/** @typedef {(relation: Relation, signal: AbortSignal) => Child | Promise<Child>} Tab */

/** @param {Relation} relation */
const definitionSQL = relation => `SELECT definition FROM dataprism.relations WHERE ${isNamed(relation)}`;
const unreadable = () => h('section', 'card', empty('lock', 'You may not read this relation', 'Its owner can grant you SELECT.'));

/** @type {Tab} */
function overview(relation, signal) {
  const links = (/** @type {Relation[]} */ all) => (all.length ? h('span', 'links', all.slice(0, 12).map(one => relationLink(one, one.kind)),
    all.length > 12 && muted(`and ${count(all.length - 12)} more`)) : muted('nothing'));
  const trouble = h('div', 'stack');
  return [
    relation.kind !== 'view' && tiles(signal, `${figuresSQL}\nWHERE ${isNamed(relation)}`, row => {
      patch(trouble, row.error && notice('bad', capital(row.error)));
      return [
        {label: 'State', value: badge(stateOf(row)), note: row.connector ? `connector ${row.connector}` : ''},
        {label: 'Rows in', value: rate(row.rows_in), note: `${rate(row.rows_out)} out`},
        row.freshness == null ? {label: 'Lag', value: compact(row.lag), note: 'records'} : {label: 'Freshness', value: seconds(row.freshness),
          note: `lag ${compact(row.lag)}, ${row.promise == null ? 'no promise' : `promised ${seconds(row.promise)}`}`},
        ...(row.memory == null ? [] : [{label: 'Memory', value: bytes(row.memory), note: `${count(row.rows)} rows`}]),
      ];
    }),
    trouble,
    (isMaintained(relation) || relation.kind === 'sink') && panel(signal, {
      title: 'Why is it late or large?', sql: `EXPLAIN WHY ${sqlName(relation)}`,
      render: rows => h('div', 'findings', rows.map(row => cause(row))),
    }),
    h('div', 'columns',
      h('div', 'stack',
        panel(signal, {title: 'Definition', sql: definitionSQL(relation), seconds: 15,
          render: ([row]) => (row && row.definition ? code(row.definition) : empty('lock', 'Only its owner and operators see this'))}),
        card('Lineage', sqlButton('Lineage', () => ['SELECT * FROM dataprism.dependencies']), h('div', 'padded',
          facts([['Reads', links(relation.inputs)], ['Is read by', links(relation.readers)], ['Owner', relation.owner]])))),
      relation.kind !== 'sink' && panel(signal, {
        title: 'Columns', seconds: 15, sql: `SELECT * FROM dataprism.columns WHERE ${isNamed(relation)} ORDER BY position`,
        render: rows => table(rows, [
          {title: 'Name', cell: row => [h('b', '', row.column_name), row.comment && h('p', 'muted', row.comment)], style: 'prose'},
          {title: 'Type', cell: row => h('code', '', row.type)},
          {title: 'Rule', cell: row => (row.in_key ? badge('key') : !row.nullable && muted('not null'))},
        ]),
      })),
  ];
}

/**
 * Of rows that go by time, the newest are read. A table without a key is the log itself, so only its end is read.
 * @param {Relation} relation @param {AbortSignal} signal @param {number} most
 */
async function rowsSQL(relation, signal, most) {
  const all = `SELECT * FROM ${sqlName(relation)}`;
  if (relation.key.length || isMaintained(relation)) {
    const [clock] = await sql(`SELECT column_name FROM dataprism.columns
WHERE ${isNamed(relation)} AND type ~ '^(timestamp.*zone|date)$' ${relation.key.length ? 'AND in_key' : ''} ORDER BY position`, {signal});
    const others = relation.key.filter(name => !clock || name !== clock.column_name).map(quoted);
    const order = clock ? [`${quoted(clock.column_name)} DESC NULLS LAST`, ...others] : others;
    return `${all}${order.length ? ` ORDER BY ${order.join(', ')}` : ''} LIMIT ${most}`;
  }
  const [end] = relation.kind === 'table' ? await sql(`SELECT (last_record - INTERVAL '5 seconds')::timestamp AS start
FROM dataprism.rates WHERE ${isNamed(relation)}`, {signal}) : [];
  return end && end.start ? `${all} WHERE _append_time > ${literal(end.start)} ORDER BY _append_time DESC LIMIT ${most}` : `${all} LIMIT ${most}`;
}

/** @param {Relation} relation @param {AbortSignal} signal @param {string} title @param {import('../ui/result.js').Display} display */
function liveRows(relation, signal, title, display, most = 200) {
  if (!relation.may_read) return unreadable();
  const [state, trouble] = [h('span', 'muted'), h('div', '', loading())];
  let [text, plainUntil] = ['', 0];
  poll(signal, 1, async () => {
    if (performance.now() >= plainUntil) text = await rowsSQL(relation, signal, most);
    let answer = await query(text, signal);
    if (!answer.rows.length && text.includes('WHERE _append_time')) {
      // The records of a virtual table have other times.
      [text, plainUntil] = [`SELECT * FROM ${sqlName(relation)} LIMIT ${most}`, performance.now() + 30000];
      answer = await query(text, signal);
    }
    display.show(answer);
    patch(state, h('i', 'dot live'), answer.rows.length === most && (text.includes(' DESC ') ? 'The newest ' : 'The first '), summary(answer));
    patch(trouble);
  }, error => patch(trouble, problem(error)));
  return card(title, [state, csvButton(relation.name, signal, () => `TABLE ${sqlName(relation)}`), sqlButton(title, () => [text])],
    trouble, display.element);
}

/** @type {[string, string, (value: number) => string][]} */
const measures = [['Rows in', 'rows_in', rate], ['Freshness', 'extract(epoch FROM freshness)', seconds], ['Lag', 'lag', count],
  ['Memory', 'memory', bytes]];

/** @type {Record<string, number>} The spans of time that the charts can show, in minutes. */
const spans = {'Last 15 minutes': 15, 'Last hour': 60, 'Last 6 hours': 360, 'Last day': Infinity};

/** @type {Tab} */
function history(relation, signal) {
  let span = 'Last day';
  const chooser = field('Charts show', select(Object.keys(spans), span, chosen => {
    span = chosen;
    refresh();
  }), 'Beyond the last 15 minutes, a point stands for ten minutes: the mean rate, and the peak of the other figures.');
  const charts = measures.map(([title, value, write]) => {
    const chart = makeChart(signal, write);
    const made = panel(signal, {
      title, seconds: 10, sql: `SELECT time, ${value} AS value FROM dataprism.history\nWHERE ${isNamed(relation)} ORDER BY time`,
      render(all) {
        // The span ends at the newest sample, because the browser's clock may differ from the node's.
        const start = all.length ? date(all[all.length - 1].time).getTime() - spans[span] * 60000 : 0;
        const rows = all.filter(row => date(row.time).getTime() >= start);
        chart.element.hidden = rows.every(row => row.value == null);
        if (chart.element.hidden) return empty('chart', 'No samples', 'The node takes a sample every ten seconds, and keeps a day of them.');
        chart.draw({kind: 'line', labels: rows.map(row => time(row.time)),
          times: rows.map(row => localTime(date(row.time))), series: [{name: title, values: rows.map(row => row.value)}]});
        return null;
      },
    });
    made.append(chart.element);
    return made;
  });
  const name = literal(` ${fullName(relation)}`);
  const shown = relation.kind !== 'view' && [h('div', 'chart-span', chooser), h('div', 'columns small-charts', charts)];
  return [shown, changesPanel(signal, sqlName(relation)), panel(signal, {
    title: 'Releases and amendments', seconds: 15,
    sql: `SELECT staged_at AS time, 'Release ' || number || ': ' || change AS what, state, staged_by AS who
FROM dataprism.releases, unnest(changes) AS change WHERE right(change, length(${name})) = ${name}
UNION ALL SELECT time, 'Amendment ' || number || ': ' || kind, NULL, user_name
FROM dataprism.amendments WHERE ${isNamed(relation)}
ORDER BY time DESC LIMIT 50`,
    render: rows => (rows.length ? table(rows, [
      {title: 'Time', cell: row => time(row.time)}, {title: 'What', cell: row => row.what, style: 'prose'},
      {title: 'State', cell: row => row.state && badge(row.state)}, {title: 'By', cell: row => row.who},
    ]) : empty('release', 'None has changed it')),
  })];
}

/** @type {Record<string, Tab>} */
const parts = {
  overview, rows: (relation, signal) => liveRows(relation, signal, 'Live rows', tableDisplay((columns, row) =>
    button('Why?', () => traceRow(relation, columns, row), {style: 'quiet small'}))),
  chart: (relation, signal) => liveRows(relation, signal, 'Live chart', chartDisplay(signal), 1000), plan, history,
};

/** @type {Page} */
export async function page(root, signal, [schema, name, wanted]) {
  put(root, loading());
  const relation = (await loadRelations(signal)).get(idOf({schema, name}));
  if (!relation) {
    put(root, h('section', 'card', empty('search', `There is no relation “${fullName({schema, name})}”`,
      'It may have been dropped, or you have no right on it.', linkButton('All relations', '#/relations'))));
    return;
  }
  const names = Object.keys(parts).filter(part => relation.kind !== 'sink' || ['overview', 'history'].includes(part));
  const shown = names.includes(wanted) ? wanted : 'overview';
  const bar = tabs(names.map(part => [capital(part), address('relations', schema, name, part)]), capital(shown));
  put(root, heading(fullName(relation), relation.comment || capital(relation.kind),
    linkButton('Show in the graph', address('pipeline', schema, name), {icon: 'pipeline'}),
    whatIfButton('What if this stops?', fullName(relation), sqlName(relation)),
    relation.kind !== 'sink' && button('Trace a row', () => openTrace(relation), {icon: 'search'}),
    relation.kind !== 'sink' && button('Query', () => openInEditor(`SELECT * FROM ${sqlName(relation)} LIMIT 100`, relation.may_read),
      {icon: 'sql', style: 'primary'})), bar);
  if (wanted) bar.querySelectorAll('a')[names.indexOf(shown)].focus();
  root.append(h('div', 'stack', await parts[shown](relation, signal)));
}
