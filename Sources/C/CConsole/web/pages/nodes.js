// The cluster: its nodes and workers, who owns which vnode, and what has moved.

import {post} from '../core/api.js';
import {session} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {bytes, count, interval, percent, time} from '../core/format.js';
import {literal} from '../core/names.js';
import {refresh} from '../core/poll.js';
import {whatIfButton} from '../ui/answers.js';
import {button, done} from '../ui/buttons.js';
import {confirm} from '../ui/dialog.js';
import {panel, tiles} from '../ui/panel.js';
import {badge, empty, heading, meter, muted, needsRole, table} from '../ui/parts.js';

/** @param {string} label @param {string} path below `/admin/v1` @param {string} question @param {string} effect */
const order = (label, path, question, effect, style = 'small') => button(label, async () => {
  if (await confirm(question, effect, label, label === 'Remove')) done(`${label}: ${(await post(`admin/v1/${path}`)).result}.`);
}, {style});

/**
 * Without the numbers that tell a node's starts apart.
 * @param {string | null} text
 */
const plain = text => (text ?? '').replace(/#\d+/g, '');

/** @param {Row} node */
function actions({name, draining, state, coordinator}) {
  if (name == null) return whatIfButton('What if it stops?', 'this node', 'NODE', {style: 'small'});
  const path = `nodes/${encodeURIComponent(name)}`;
  return [
    whatIfButton('What if it stops?', `node ${name}`, `NODE ${literal(name)}`, {style: 'small'}),
    state !== 'alive' ? order('Remove', `${path}/remove`, `Remove ${name}?`, 'The others take over its work.') : [
      !coordinator && !draining && order('Lead', `${path}/lead`, `Let ${name} lead?`, 'It becomes the coordinator.'),
      draining ? order('Undrain', `${path}/undrain`, `Undrain ${name}?`, 'It gets a share of the work again.')
        : order('Drain', `${path}/drain`, `Drain ${name}?`, 'It hands all its work to the other nodes.'),
    ],
  ];
}

/** @type {Map<string, number>} A node keeps its colour while others come and go. */
const colours = new Map();

/** @param {Row[]} rows */
function vnodes(rows) {
  if (!rows.length) return empty('node', 'This node is in no cluster', 'Its workers own all 256 vnodes.');
  const names = [...new Set(rows.map(row => row.node))].sort();
  for (const name of colours.keys()) if (!names.includes(name)) colours.delete(name);
  for (const name of names.filter(other => !colours.has(other))) {
    const taken = new Set(colours.values());
    colours.set(name, names.findIndex((_, number) => !taken.has(number)));
  }
  const colour = (/** @type {string} */ node) => `background: var(--series-${(colours.get(node) ?? 0) % 6})`;
  return h('div', 'padded stack',
    h('div', {class: 'vnodes', role: 'img', 'aria-label': 'The owner of each vnode'},
      rows.map(row => h('i', {style: colour(row.node), title: `vnode ${row.vnode}: ${row.node}, worker ${row.worker}`}))),
    h('div', 'legend', names.map(node => h('span', '', h('i', {style: colour(node)}), node))));
}

/** @type {Page} */
export function page(root, signal) {
  const title = ['Nodes', 'Who does the work, and what has moved.'];
  if (!session.may_operate) return put(root, heading(title[0], title[1]), needsRole('operator'));
  let last = '';
  /**
   * The decisions take a reading of the whole control log, so they are fetched only if the members have changed.
   * @param {Row[]} members
   */
  function noted(members) {
    const now = members.map(row => [row.name, row.state, row.vnodes, row.coordinator, row.draining]).join();
    if (last && last !== now) refresh();
    last = now;
    return members;
  }
  return put(root,
    heading(title[0], title[1], order('Rebalance', 'rebalance', 'Rebalance?', 'State and work move to the nodes that have more room and time.', '')),
    tiles(signal, 'SELECT * FROM dataprism.capacity', row => [
      {label: 'Nodes', value: count(row.nodes), note: `${count(row.workers)} ${Number(row.workers) === 1 ? 'worker' : 'workers'}`},
      {label: 'Busy', value: percent(row.busy), note: 'of the workers’ time'},
      {label: 'Memory', value: percent(row.memory_share), note: 'of what views may use'},
      {label: 'Nodes needed', value: count(row.nodes_needed), note: row.reason},
    ]),
    panel(signal, {title: 'Members', sql: 'SELECT * FROM dataprism.nodes ORDER BY name', render: rows => table(noted(rows), [
      {title: 'Node', cell: row => [h('b', '', row.name || 'this node'), row.name && row.is_this && muted(' (this one)')]},
      {title: 'State', cell: row => [h('span', 'actions', badge(row.state === 'alive' && !row.ready ? 'starting' : row.state),
        row.coordinator && badge('coordinator'), row.draining && badge(Number(row.vnodes) ? 'draining' : 'drained')), row.error && h('p', 'muted', row.error)]},
      {title: 'Address', cell: row => row.http || location.host}, {title: 'Zone', cell: row => row.zone || '–'},
      {title: 'Vnodes', cell: row => count(row.name == null ? 256 : row.vnodes), style: 'number'},
      {title: 'Epoch', cell: row => count(row.epoch), style: 'number'},
      {title: 'Lag', cell: row => count(row.lag), style: 'number'}, {title: 'Actions', cell: actions, style: 'actions'},
    ], row => row.name)}),
    panel(signal, {title: 'Moving now', sql: 'SELECT * FROM dataprism.moves', seconds: 1, render: rows => (rows.length ? table(rows, [
      {title: 'From', cell: row => row.from_node ?? '–'}, {title: 'To', cell: row => row.to_node ?? '–'},
      {title: 'Vnodes left', cell: row => (row.from_node ? count(row.vnodes_left) : '–'), style: 'number'},
      {title: 'Whole move', cell: row => meter(row.progress)},
      {title: 'Why', cell: row => [row.reason, row.waits_because && muted(`. It waits because ${row.waits_because}`)], style: 'prose'},
    ]) : empty('node', 'Nothing is moving', 'Work moves when nodes come or go, or when the load stays uneven.'))}),
    h('div', 'columns',
      panel(signal, {title: 'Workers', sql: 'SELECT * FROM dataprism.workers ORDER BY node, worker', render: rows => table(rows, [
        {title: 'Worker', cell: row => [row.node, row.worker].filter(part => part != null).join(' / ')},
        {title: 'Busy', cell: row => row.error || meter(row.busy)}, {title: 'Vnodes', cell: row => count(row.vnodes), style: 'number'},
        {title: 'Waiting', cell: row => bytes(row.pending_bytes), style: 'number'},
      ])}),
      panel(signal, {title: 'Vnodes', sql: 'SELECT * FROM dataprism.vnodes ORDER BY vnode', seconds: 5, render: vnodes})),
    panel(signal, {
      title: 'Moves and decisions', seconds: Infinity,
      sql: `SELECT * FROM dataprism.decisions
WHERE kind IN ('assign', 'move', 'join', 'leave', 'remove', 'lead', 'drain', 'undrain', 'rebalance') AND refusal IS NULL
ORDER BY number DESC LIMIT 20`,
      render: rows => (rows.length ? table(rows, [
        {title: 'Time', cell: row => time(row.time)}, {title: 'Kind', cell: row => badge(row.kind)},
        {title: 'What', cell: row => plain({join: `${row.who}, ${row.what}`, lead: row.who}[String(row.kind)] ?? row.what), style: 'prose'},
        {title: 'Why', cell: row => muted(plain(row.why)), style: 'prose'},
      ]) : empty('node', 'Nothing has moved', 'Vnodes move when a node joins, leaves or is drained.')),
    }),
    panel(signal, {title: 'Jobs', sql: 'SELECT * FROM dataprism.jobs LIMIT 100', seconds: 5, render: rows => table(rows, [
      {title: 'Job', cell: row => [row.kind, ' ', muted(row.subject || '')], style: 'prose'}, {title: 'State', cell: row => badge(row.state)},
      {title: 'For', cell: row => interval(row.duration), style: 'number'}, {title: 'Problem', cell: row => row.problem || '', style: 'prose'},
    ])}),
    panel(signal, {
      title: 'Long queries on this node', sql: "SELECT * FROM dataprism.queries WHERE duration > INTERVAL '1 second' ORDER BY id",
      render: rows => (rows.length ? table(rows, [
        {title: 'Statement', cell: row => h('code', '', row.statement), style: 'prose'},
        {title: 'Time', cell: row => interval(row.duration), style: 'number'}, {title: 'Memory', cell: row => bytes(row.memory), style: 'number'},
        {title: 'Actions', cell: row => order('End', `queries/${row.id}/cancel`, 'End this query?', row.statement), style: 'actions'},
      ], row => row.id) : empty('check', 'None has run for more than a second')),
    }));
}
