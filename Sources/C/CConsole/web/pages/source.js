// A new source, from a file or from a connection. Both show a preview and a statement before anything is created.

import {post, postForText} from '../core/api.js';
import {session} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {onDrop} from '../core/dropping.js';
import {bytes, capital, plural} from '../core/format.js';
import {address, fullName} from '../core/names.js';
import {turns} from '../core/poll.js';
import {cells} from '../core/rows.js';
import {icon} from '../ui/icons.js';
import {field, heading, loading, needsRole, notice, problem, tabs} from '../ui/parts.js';
import {connectionForm} from './source-connection.js';
import {createStep, previewCard, viewStep} from './source-steps.js';

/** As much as one push takes. */
const fileBytesMax = 64 << 20;

/** @param {Row} table a row of `dataprism.sources` @param {File} file @param {string} key makes a second try harmless */
async function push(table, file, key) {
  const answer = await post(`topics/${encodeURIComponent(table.topic)}/records?judged=1`,
    {body: file, headers: {'Idempotency-Key': key, 'Content-Type': 'application/octet-stream'}});
  const refused = (answer.malformed || 0) + (answer.skewed || 0) + (answer.late || 0);
  return notice(refused ? 'warn' : 'good', `${plural(answer.records - refused, 'record')} loaded into ${fullName({schema: table.schema, name: table.name})}. `,
    refused > 0 && h('a', {href: address('dead', table.schema, table.name)}, `${plural(refused, 'record')} refused.`),
    (answer.notes || []).map((/** @type {string} */ note) => h('p', '', capital(note))));
}

/** @param {AbortSignal} signal @param {HTMLElement} steps */
function fileForm(signal, steps) {
  const next = turns(signal);
  /** @type {File | null} */
  let chosen = null;
  const caption = h('strong', '', 'Drop a file here, or choose one');
  const input = h('input', {type: 'file', class: 'unseen', 'aria-label': 'Choose a file', onchange() {
    if (input.files && input.files.length) look(input.files[0]);
  }});
  const options = h('input', {placeholder: 'delimiter=tab date_order=dmy', onchange: () => chosen && look(chosen)});
  const reading = field('Options for reading', options, 'Only for what the preview gets wrong. Press Enter to apply them.');
  reading.hidden = true;

  /** @param {File} file @returns {Promise<void>} */
  async function look(file) {
    const life = next();
    [chosen, reading.hidden, caption.textContent] = [file, false, `${file.name} · ${bytes(file.size)}`];
    if (file.size > fileBytesMax) {
      return put(steps, notice('bad', `The console takes files of up to ${bytes(fileBytesMax)}. `,
        'Put it where the node can read it, and ', h('a', {href: '#/new/connection'}, 'use the connector file'), '.'));
    }
    put(steps, loading());
    try {
      const parameters = new URLSearchParams([['name', file.name], ...options.value.split(/\s+/).filter(Boolean).map(one => ['option', one])]);
      const answer = await postForText(`admin/v1/describe?${parameters}`, {body: file, signal: life});
      const [found, {names, values}] = [JSON.parse(answer), cells(answer)];
      const records = cells(values[names.indexOf('rows')].text).values.map(({text}) => text);
      const key = crypto.getRandomValues(new Uint32Array(4)).join('-');
      const create = await createStep(life, found.statement, 'Create the table and load the file', async table => {
        const loaded = await push(table, file, key);
        const view = await viewStep(life, table);
        reading.hidden = true;
        put(steps, loaded, view.element);
        view.focus();
      });
      if (life.aborted) return undefined;
      put(steps, h('div', 'columns', previewCard(records, found.findings, found.refused), create.element));
      return create.focus();
    } catch (error) {
      return life.aborted ? undefined : put(steps, problem(error));
    }
  }
  onDrop(signal, look);
  return [h('label', 'drop', input, icon('upload'), caption, h('span', 'muted', 'CSV, JSON, Avro, Parquet or a log, also compressed')), reading];
}

/** @type {Page} */
export async function page(root, signal, [part]) {
  const [isFile, steps] = [part !== 'connection', h('div', 'stack')];
  const title = heading('New source', 'Nothing is created before you have seen a preview.');
  if (!session.may_create) return put(root, title, needsRole('deployer'));
  return put(root, title, tabs([['From a file', '#/new'], ['From a connection', '#/new/connection']], isFile ? 'From a file' : 'From a connection'),
    isFile ? fileForm(signal, steps) : await connectionForm(signal, steps), steps);
}
