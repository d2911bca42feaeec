// Snapshots and backups.

import {post} from '../core/api.js';
import {session} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {bytes, count, plural, time} from '../core/format.js';
import {button, done} from '../ui/buttons.js';
import {confirm} from '../ui/dialog.js';
import {panel} from '../ui/panel.js';
import {badge, empty, heading, muted, needsRole, table} from '../ui/parts.js';

/** @param {Row} snapshot */
const actions = ({epoch}) => [
  button('Verify', async () => {
    const found = await post(`admin/v1/snapshots/${epoch}/verify`);
    done(`The snapshot of epoch ${count(epoch)} is whole: ${plural(found.files, 'file')}, ${bytes(found.bytes)}.`);
  }, {style: 'small'}),
  button('Delete', async () => {
    if (!await confirm(`Delete the snapshot of epoch ${count(epoch)}?`, 'No start can use it any more.', 'Delete', true)) return;
    await post(`admin/v1/snapshots/${epoch}/delete`);
    done('The snapshot is deleted.');
  }, {style: 'small'}),
];

async function create() {
  done(`The snapshot of epoch ${count((await post('admin/v1/snapshots/create')).epoch)} is made.`);
}

/** @type {Column[]} */
const common = [
  {title: 'Time', cell: row => time(row.time)}, {title: 'Epoch', cell: row => count(row.epoch), style: 'number'},
  {title: 'Size', cell: row => bytes(row.bytes), style: 'number'},
];

/** @type {Page} */
export function page(root, signal) {
  put(root, heading('Snapshots and backups', 'A snapshot keeps a start short. A backup also has the log.',
    session.may_operate && button('Make a snapshot', create, {icon: 'plus', style: 'primary'})),
  !session.may_operate ? needsRole('operator') : [
    panel(signal, {title: 'Snapshots', sql: 'SELECT * FROM dataprism.snapshots ORDER BY epoch DESC', seconds: 5,
      render: rows => (rows.length ? table(rows, [
        ...common, {title: 'Files', cell: row => count(row.files), style: 'number'},
        {title: 'Kind', style: 'prose',
          cell: row => (row.damage ? [badge('damaged'), h('p', 'muted', row.damage)] : muted(row.whole ? 'full' : 'changes since an earlier one'))},
        {title: 'Actions', cell: actions, style: 'actions'},
      ], row => row.epoch) : empty('archive', 'No snapshots', 'Without one, a start replays the whole log.'))}),
    panel(signal, {title: 'Backups', sql: 'SELECT * FROM dataprism.backups ORDER BY time DESC', seconds: 15,
      render: rows => (rows.length ? table(rows, [
        ...common, {title: 'Number', cell: row => row.number, style: 'number'}, {title: 'Place', cell: row => h('code', '', row.place), style: 'prose'},
      ]) : empty('archive', 'No backups', 'Make one while the nodes run:', h('code', '', 'dataprism backup create /backups/shop --data DIR')))}),
  ]);
}
