// Alerts, expectations, promises of freshness, and sources that behave unusually.

import {serves} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {capital, count, interval, time} from '../core/format.js';
import {idOf, sqlName} from '../core/names.js';
import {button} from '../ui/buttons.js';
import {code, openInEditor} from '../ui/code.js';
import {openDialog} from '../ui/dialog.js';
import {panel} from '../ui/panel.js';
import {badge, empty, heading, muted, relationLink, table} from '../ui/parts.js';

const examples = {
  alert: `CREATE ALERT behind WITH (for = '1 minute', severity = 'page') AS
SELECT name FROM dataprism.freshness WHERE broken;`,
  expectation: 'CREATE EXPECTATION positive ON orders CHECK (amount > 0) ON VIOLATION COUNT;',
};

/** @param {keyof examples} kind */
const newButton = kind => button(`New ${kind}`, () => openInEditor(examples[kind], false), {icon: 'plus', style: 'small'});

/** @param {Row} row */
const definition = row => row.statement && button('Definition', () => openDialog(row.name, '', code(row.statement)), {style: 'small'});

/** @type {Column} */
const name = {title: 'Name', cell: row => [relationLink(row), row.error && h('p', 'wrong-text', capital(row.error))], style: 'prose'};

/** @param {Row | null} values */
const pairs = values => Object.entries(values || {}).filter(([key]) => !['alertname', 'severity'].includes(key)).map(([key, value]) =>
  h('code', 'pair', `${key} = ${typeof value === 'string' ? value : JSON.stringify(value)}`));

/** @type {Record<string, string>} */
const effects = {count: 'counts the row', exclude: 'keeps the row out', hold: 'holds the views'};

/** @type {Page} */
export function page(root, signal) {
  put(root, heading('Quality and alerts', 'What the data must be like, and who is told if it is not.'),
    panel(signal, {
      title: 'Alerts', actions: newButton('alert'),
      sql: `SELECT * FROM dataprism.alerts WHERE ${serves} ORDER BY state = 'ok', state = 'pending', name, since LIMIT 200`,
      render: rows => (rows.length ? table(rows, [
        name, {title: 'State', cell: row => badge(row.state)}, {title: 'Severity', cell: row => row.severity || '–'},
        {title: 'About', cell: row => [pairs(row.labels), pairs(row.annotations)], style: 'prose'}, {title: 'Since', cell: row => time(row.since)},
        {title: 'Actions', cell: definition, style: 'actions'},
      ], idOf) : empty('alert', 'No alerts', 'An alert is a query. It fires for each row, through any sink.')),
    }),
    panel(signal, {
      title: 'Expectations', actions: newButton('expectation'),
      sql: `SELECT * FROM dataprism.expectations WHERE ${serves} ORDER BY state = 'met', name`,
      render: rows => (rows.length ? table(rows, [
        name, {title: 'State', cell: row => badge(row.state)}, {title: 'On', cell: row => row.relation || muted('several relations')},
        {title: 'A violation', cell: row => [muted(effects[row.action] || row.action), row.holds && h('p', '', row.holds)], style: 'prose'},
        {title: 'Violations', cell: row => count(row.violations), style: 'number'},
        {title: 'Actions', style: 'actions', cell: row => [
          row.violations > 0 && button('Show rows', () =>
            openInEditor(`SELECT * FROM ${sqlName({schema: row.schema, name: row.name})} LIMIT 100`, true), {style: 'small'}),
          definition(row)]},
      ], idOf) : empty('expectation', 'No expectations', 'An expectation counts bad rows, keeps them out, or holds the views behind them.')),
    }),
    h('div', 'columns',
      panel(signal, {
        title: 'Promises of freshness',
        sql: `SELECT * FROM dataprism.freshness WHERE ${serves} AND promise IS NOT NULL ORDER BY broken DESC, name LIMIT 200`,
        render: rows => (rows.length ? table(rows, [
          {title: 'Relation', cell: row => relationLink(row, row.kind)}, {title: 'State', cell: row => badge(row.broken ? 'broken' : 'holds')},
          {title: 'Now', cell: row => interval(row.freshness), style: 'number'}, {title: 'Promised', cell: row => interval(row.promise), style: 'number'},
        ]) : empty('check', 'No promises', 'Give a view or a sink one:', h('code', '', "WITH (freshness = '5 seconds')"))),
      }),
      panel(signal, {
        title: 'Unusual sources', sql: `SELECT * FROM dataprism.anomalies WHERE ${serves} ORDER BY since DESC`, seconds: 5,
        render: rows => (rows.length ? h('div', 'findings', rows.map(row => h('div', 'finding',
          h('div', 'lead', relationLink(row), badge(row.kind), h('span', 'when', `since ${time(row.since)}`)), h('p', '', capital(row.message)))))
          : empty('check', 'All as usual', 'No source has fallen silent, and no share of refusals or NULLs has jumped.')),
      })));
}
