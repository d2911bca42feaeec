// Releases: plan and stage a change, compare it, switch, and roll back.

import {Refusal, get, post} from '../core/api.js';
import {session} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {onDrop} from '../core/dropping.js';
import {capital, time} from '../core/format.js';
import {refresh} from '../core/poll.js';
import {button, done} from '../ui/buttons.js';
import {confirm} from '../ui/dialog.js';
import {makeEditor} from '../ui/editor.js';
import {panel} from '../ui/panel.js';
import {badge, card, empty, facts, heading, loading, meter, muted, notice, problem, table} from '../ui/parts.js';
import {differenceCard, planCard} from './release-reports.js';

const openSQL = `SELECT * FROM dataprism.releases
WHERE state IN ('building', 'staged', 'blocked') OR kept_until IS NOT NULL
ORDER BY number DESC`;

const refusal = () => !session.may_create && 'Releases need the role deployer, and are for the owner of what they change.';

/** @param {string[]} changes A release keeps only the first 100. */
const brief = changes =>
  changes.slice(0, 6).join(', ') + (changes.length > 6 ? ` and ${changes.length < 100 ? changes.length - 6 : 'many'} more` : '');

/** @param {Row} release @param {HTMLElement} report where differences are shown */
function openRelease(release, report) {
  const {number, state} = release;
  /** @param {string} step */
  const ask = (step, more = '') => post(`admin/v1/releases/${step}?release=${number}${more}`);
  /** @param {string} label @param {string} step @param {string} effect */
  const action = (label, step, effect, style = '', more = '') => button(label, async () => {
    /** @type {Row[]} */
    const all = ['switch', 'rollback'].includes(step) ? (await ask('effects')).effects : [];
    const harmful = all.filter(one => one.verdict !== 'harmless');
    const text = [effect, ...harmful.map(one => `${capital(one.text)}.`)].join(' ')
      .replace(/apply with --accept (\S+) instead/g, 'discard this release, and stage it again with $1 under “Effects to accept”');
    if (!await confirm(`${label}: release ${number}?`, text, label, Boolean(more) || harmful.length > 0 || ['discard', 'finish'].includes(step))) return;
    try {
      const outcome = await ask(step, more + (harmful.length ? `&accept=${encodeURIComponent(harmful.map(one => one.id).join())}` : ''));
      put(report, outcome.notes.map((/** @type {string} */ note) => notice('warn', capital(note))));
      done(capital(outcome.message));
    } catch (error) {
      if (!(error instanceof Refusal && error.body.diff)) throw error;
      put(report, differenceCard(error.body.diff));
      refresh();
    }
  }, {style, refusal: refusal()});
  const [isNew, isBuilding] = [['building', 'staged', 'blocked'].includes(state), state === 'building'];
  return h('div', {'data-key': number},
    h('div', 'padded release', h('div', 'lead', h('h3', '', `Release ${number}`), badge(state), muted(release.source),
      isBuilding && meter(release.records_built / release.records_to_build || 0)),
    h('ol', 'steps', ['Staged', 'Built', state === 'rolled back' ? 'Rolled back' : 'Switched', 'Finished'].map((step, index) =>
      h('li', index < (isBuilding ? 1 : isNew ? 2 : 3) ? 'passed' : '', step))),
    facts([['Changes', brief(release.changes)], ['Staged', `${time(release.staged_at)} by ${release.staged_by}`],
      isNew ? ['Serving', 'the old version'] : [state === 'switched' ? 'Can be rolled back until' : 'Can be switched again until', time(release.kept_until)]]),
    release.note && notice('warn', capital(release.note))),
    h('footer', 'actions',
      isNew ? action('Discard', 'discard', 'The staged version is dropped.')
        : action('Finish', 'finish', 'The version that does not serve is dropped. There is no way back to it.'),
      !isBuilding && button('Compare', async () => put(report, differenceCard(await ask('diff'))), {refusal: refusal()}),
      state === 'blocked' && action('Switch anyway', 'switch', 'The new version serves, although the gate is against it.', '', '&force=true'),
      state === 'switched' ? action('Roll back', 'rollback', 'The old version serves again. It has all records that came meanwhile.', 'primary')
        : !isBuilding && action('Switch', 'switch', 'If the gate agrees, all views, sinks and subscribers move to the new version.', 'primary')));
}

/** @param {AbortSignal} signal @param {HTMLElement} differences */
async function draft(signal, differences) {
  const report = h('div', 'stack');
  const name = h('input', {placeholder: 'File name, if any', 'aria-label': 'File name',
    title: 'With a name, relations that this file had before and now lacks are dropped.'});
  const accept = h('input', {placeholder: 'Effects to accept, if any', 'aria-label': 'Effects to accept',
    title: 'The ids that the plan names, such as drop:orders.email, with commas between them.'});
  const message = h('input', {placeholder: 'Message, if any', 'aria-label': 'Message', title: 'Why you release it. The history keeps this.'});
  const plan = button('Plan', () => step('plan', '', found => put(report, planCard(found))));
  const {element, editor, markError} = await makeEditor(signal, {
    label: 'The statements of the release', onRun: () => plan.click(),
    placeholder: 'The CREATE statements as they should be, and GATE rules. Or drop a pipeline file here.',
  });
  /** @param {string} path @param {string} more @param {(answer: Row) => void} then */
  async function step(path, more, then) {
    if (!editor.getValue().trim()) return put(report, notice('warn', 'Write the statements first, or open a file.'));
    put(report, loading());
    try {
      const given = Object.entries({file: name, accept, message}).filter(([, input]) => input.value.trim());
      const parameters = [more, ...given.map(([key, input]) => `${key}=${encodeURIComponent(input.value.trim())}`)].filter(Boolean).join('&');
      return then(await post(`admin/v1/releases/${path}?${parameters}`, {body: editor.getValue(), signal}));
    } catch (error) {
      markError(error);
      return signal.aborted ? undefined : put(report, problem(error));
    }
  }
  /** @param {File} file */
  async function open(file) {
    name.value = file.name;
    editor.setValue(await file.text());
    plan.focus();
  }
  const chooser = h('input', {type: 'file', hidden: true, async onchange() {
    if (chooser.files && chooser.files.length) await open(chooser.files[0]);
    chooser.value = '';
  }});
  onDrop(signal, open);
  const running = button('Start from what runs', async () => {
    const {relations} = await get('admin/v1/pipeline', signal);
    if (editor.getValue().trim() && !await confirm('Replace the text?', 'What you have written here is lost.', 'Replace')) return;
    editor.setValue(relations.map((/** @type {Row} */ row) => `${row.statement.replace(/;\s*$/, '')};\n`).join('\n'));
    editor.focus();
  }, {style: 'small'});
  const stage = button('Stage', () => step('stage', 'wait=false', outcome => {
    put(report, outcome.notes.map((/** @type {string} */ note) => notice('warn', capital(note))));
    put(differences);
    done(capital(outcome.message));
    window.scrollTo(0, 0);
  }), {style: 'primary'});
  return [card('New release', [running, button('Open a file', () => chooser.click(), {style: 'small'}), chooser], element,
    h('footer', 'actions', name, accept, message, plan, stage)), report];
}

/** @type {Page} */
export async function page(root, signal) {
  const differences = h('div', 'stack');
  const form = session.may_create ? await draft(signal, differences) : notice('warn', refusal());
  const current = panel(signal, {title: 'Under way', sql: openSQL, seconds: 2, render(rows) {
    current.hidden = !rows.length;
    return rows.map(row => openRelease(row, differences));
  }});
  current.hidden = true;
  put(root, heading('Releases', 'Build a change beside what serves, compare the rows, and switch without downtime.'), current, differences, form,
    panel(signal, {title: 'History', sql: 'SELECT * FROM dataprism.releases ORDER BY number DESC', seconds: 10,
      render: rows => (rows.length ? table(rows, [
        {title: 'Release', cell: row => h('b', '', row.number)}, {title: 'State', cell: row => badge(row.state)},
        {title: 'From', cell: row => row.source}, {title: 'Changes', cell: row => muted(brief(row.changes)), style: 'prose'},
        {title: 'By', cell: row => row.rolled_back_by || row.switched_by || row.staged_by},
        {title: 'Time', cell: row => time(row.rolled_back_at || row.switched_at || row.staged_at)},
      ]) : empty('release', 'No releases', !session.may_monitor && 'Without the role monitor, you see only your own.'))}));
}
