// The history of definitions: who has changed what, the difference of the SQL, and the release of a former definition.

import {post} from '../core/api.js';
import {session} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {capital, time} from '../core/format.js';
import {button, done} from '../ui/buttons.js';
import {openDialog} from '../ui/dialog.js';
import {panel} from '../ui/panel.js';
import {badge, empty, facts, heading, muted, table} from '../ui/parts.js';

const rowsMax = 200;

/** @param {Row} row */
const subject = row => `${row.kind === 'policies' ? 'policies of' : row.kind} ${row.name}${row.former_name ? ` (was ${row.former_name})` : ''}`;

/** @param {Row} row */
const cause = row => (row.cause === 'release' ? `Release ${row.release}` : row.cause === 'rollback' ? `Rollback of ${row.release}` : capital(row.cause));

/** @param {Row} row @param {number} digits */
const commit = (row, digits) => row.git_commit && [h('code', '', row.git_commit.slice(0, digits)), row.uncommitted_edits && muted(' with uncommitted edits')];

/**
 * All lines of both texts. Those that only one of them has are marked.
 * @param {string | null} before @param {string | null} after
 */
function difference(before, after) {
  const [old, fresh] = [before, after].map(text => (text ? text.split('\n') : []));
  // common[i][j] counts the lines that the texts share from their lines i and j on. Huge texts are not compared.
  const common = old.length * fresh.length > 4e6 ? null : Array.from({length: old.length + 1}, () => new Uint16Array(fresh.length + 1));
  for (let i = old.length - 1; common && i >= 0; i--) {
    for (let j = fresh.length - 1; j >= 0; j--) {
      common[i][j] = old[i] === fresh[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  const lines = [];
  for (let [i, j] = [0, 0]; i < old.length || j < fresh.length;) {
    if (old[i] === fresh[j]) {
      lines.push(h('div', '', `  ${old[i++]}`));
      j++;
    } else if (i < old.length && (j === fresh.length || !common || common[i + 1][j] >= common[i][j + 1])) {
      lines.push(h('del', '', `- ${old[i++]}`));
    } else {
      lines.push(h('ins', '', `+ ${fresh[j++]}`));
    }
  }
  return h('pre', 'code plain', lines);
}

/** @param {Row} row */
function showChange(row) {
  const isRelation = !['policies', 'schema', 'connection'].includes(row.kind);
  /**
   * The release is only staged. Its page compares the rows, and asks for consent.
   * @param {'before' | 'after'} side
   */
  const stage = side => isRelation && row[`sql_${side}`] && button(`Stage the definition ${side} it`, async () => {
    const outcome = await post(`admin/v1/releases/stage?wait=false&change=${row.change}&side=${side}&relation=${encodeURIComponent(row.name)}`);
    done(capital(outcome.message));
    if (outcome.release) location.hash = '#/releases';
  }, {refusal: !session.may_create && 'Releases need the role deployer.'});
  /** @type {[string, Child][]} */
  const all = [['Time', time(row.time)], ['User', row.user_name], ['By', cause(row) + (row.source ? ` (${row.source})` : '')],
    ['Commit', commit(row, 12)], ['Message', row.message]];
  openDialog(`Change ${row.change}: ${row.action} ${subject(row)}`, '', facts(all.filter(([, value]) => value)),
    difference(row.sql_before, row.sql_after), h('footer', 'actions', stage('before'), stage('after')));
}

/** @param {AbortSignal} signal @param {string} [name] as SQL has it */
export const changesPanel = (signal, name) => panel(signal, {
  title: name ? 'Changes of its definition' : 'Changes', seconds: 30, sql: `SHOW CHANGES ${name ? `OF ${name} ` : ''}LIMIT ${rowsMax}`,
  render: rows => (rows.length ? [table(rows, [
    {title: 'Change', cell: row => h('b', '', row.change)}, {title: 'Time', cell: row => time(row.time)}, {title: 'User', cell: row => row.user_name},
    {title: 'What', cell: row => [badge(row.action), ` ${subject(row)}`], style: 'prose'}, {title: 'By', cell: cause},
    {title: 'Message', cell: row => [row.message && h('p', '', row.message.split('\n')[0]), commit(row, 8)], style: 'prose'},
    {title: 'Actions', cell: row => button('Difference', () => showChange(row), {style: 'small'}), style: 'actions'},
  ], row => JSON.stringify([row.change, row.action, row.kind, row.name])),
  rows.length === rowsMax && h('p', 'padded muted', 'The table dataprism.changes also has the older ones.')]
    : empty('release', 'No changes', 'You see those of the definitions that you may see.')),
});

/** @type {Page} */
export function page(root, signal) {
  put(root, heading('History', 'Who has changed which definition, and how. A former definition can be released again.'), changesPanel(signal));
}
