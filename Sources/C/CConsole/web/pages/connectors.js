// Sources, sinks, their tasks and their connections.

import {sql} from '../core/api.js';
import {stateOf} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {bytes, capital, count, interval} from '../core/format.js';
import {fullName, idOf, quoted, sqlName} from '../core/names.js';
import {button, done, linkButton} from '../ui/buttons.js';
import {confirm, openDialog} from '../ui/dialog.js';
import {live, panel} from '../ui/panel.js';
import {badge, empty, heading, notice, relationLink, table} from '../ui/parts.js';

/** @param {string} title @param {string} name as SQL writes it */
const checkButton = (title, name) => button('Check', () => {
  const {dialog, signal} = openDialog(`Check of ${title}`, '');
  put(/** @type {Element} */ (dialog.querySelector('.body')), live(signal, `CHECK CONNECTOR ${name}`, Infinity, rows =>
    h('div', 'stack', rows.map(({kind, text}) => {
      if (kind === 'result') return text === 'ok' && notice('good', 'It works.');
      if (kind === 'missing' || kind === 'refused') return notice('bad', capital(text));
      return kind === 'note' ? h('p', '', capital(text)) : h('pre', 'code plain', text);
    }))));
}, {style: 'small'});

/** @param {'SOURCE' | 'SINK'} kind @returns {Column} */
const actions = kind => ({title: 'Actions', style: 'actions', cell(row) {
  const named = {schema: row.schema, name: row.name};
  /** @param {string} verb */
  const order = (verb, warning = '') => button(verb, async () => {
    if (warning && !await confirm(`${verb} at ${fullName(named)}?`, warning, verb, true)) return;
    const lines = await sql(`ALTER ${kind} ${sqlName(named)} ${verb.toUpperCase()}`);
    done(lines.length > 1 ? capital(lines[1].result.replace('NOTICE: ', '')) : `${verb} ${fullName(named)}: done.`);
  }, {style: 'small', refusal: !row.may_steer && 'This is for its owner and for operators.'});
  return row.state && row.state !== 'passive' && [
    (kind === 'SINK' ? row.may_steer : row.owns) && checkButton(fullName(named), sqlName(named)),
    kind === 'SINK' && /is refused/.test(row.error || '') && order('Skip', 'The row that the sink waits at becomes a dead letter.'),
    ['paused', 'stopped', 'waiting'].includes(row.state) && order('Resume'),
    ['running', 'starting', 'waiting'].includes(row.state) && order('Pause'),
  ];
}});

/** @type {Column[]} */
const common = [
  {title: 'Name', cell: row => [relationLink(row), row.error && h('p', 'wrong-text', capital(row.error))], style: 'prose'},
  {title: 'Connector', cell: row => row.connector || '–'}, {title: 'State', cell: row => badge(stateOf(row))},
  {title: 'Node', cell: row => row.node || '–'}, {title: 'Records', cell: row => count(row.records), style: 'number'},
];

/** @param {string} name */
const listSQL = name => `SELECT * FROM dataprism.${name} JOIN dataprism.privileges USING (schema, name)
WHERE (schema, name) NOT IN (SELECT schema, name FROM dataprism.relations WHERE kind IN ('alert', 'function'))
  AND schema NOT IN (SELECT schema FROM dataprism.versions)
ORDER BY error IS NULL, schema, name`;

/** @type {Page} */
export function page(root, signal) {
  put(root, heading('Connectors', 'What comes in, and what goes out.', linkButton('New source', '#/new/connection', {icon: 'plus', style: 'primary'})),
    panel(signal, {title: 'Sources', sql: listSQL('sources'), render: rows => (rows.length ? table(rows, [
      ...common, {title: 'Lag', cell: row => count(row.lag), style: 'number'},
      {title: 'Refused', cell: row => count(row.late + row.skewed + row.malformed), style: 'number'}, actions('SOURCE'),
    ], idOf) : empty('table', 'No sources', 'A source reads files, Kafka, a database or a queue into the log.'))}),
    panel(signal, {title: 'Sinks', sql: listSQL('sinks'), render: rows => (rows.length ? table(rows, [
      ...common, {title: 'Backlog', cell: row => count(row.backlog), style: 'number'},
      {title: 'Delay', cell: row => interval(row.delay), style: 'number'}, actions('SINK'),
    ], idOf) : empty('sink', 'No sinks', 'CREATE SINK sends the changes of a view to another system.'))}),
    panel(signal, {title: 'Tasks', sql: 'SELECT * FROM dataprism.tasks ORDER BY schema, name, task', seconds: 5,
      render: rows => (rows.length ? table(rows, [
        common[0], {title: 'Task', cell: row => row.task}, ...common.slice(2),
        {title: 'Restarts', cell: row => count(row.restarts), style: 'number'}, {title: 'Delay', cell: row => interval(row.delay), style: 'number'},
        {title: 'Held outside', cell: row => bytes(row.held_bytes), style: 'number'},
      ]) : empty('run', 'No tasks', 'Pushed and virtual tables need none.'))}),
    panel(signal, {title: 'Connections', sql: 'SELECT * FROM dataprism.connections ORDER BY name', seconds: 15,
      render: rows => (rows.length ? table(rows, [
        {title: 'Name', cell: row => h('b', '', row.name)}, {title: 'Connector', cell: row => row.connector},
        {title: 'Owner', cell: row => row.owner}, {title: 'Used by', cell: row => row.used_by.join(', ') || '–', style: 'prose'},
        {title: 'Actions', cell: row => row.definition && checkButton(row.name, quoted(row.name)), style: 'actions'},
      ], row => row.name) : empty('plug', 'No connections', 'CREATE CONNECTION keeps an address and its log-in for many sources and sinks.'))}));
}
