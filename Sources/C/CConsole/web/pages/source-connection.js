// The form for a source that reads another system. The node says which connectors and options it has.

import {sql} from '../core/api.js';
import {h, put} from '../core/dom.js';
import {capital} from '../core/format.js';
import {literal, quoted} from '../core/names.js';
import {turns} from '../core/poll.js';
import {button} from '../ui/buttons.js';
import {sqlButton} from '../ui/code.js';
import {card, field, loading, notice, problem, select} from '../ui/parts.js';
import {createStep, previewCard, viewStep} from './source-steps.js';

/** Options that most sources of their connector need, though not all. */
const usual = ['topic', 'table', 'format', 'kind', 'rate', 'url', 'host', 'database', 'user', 'password'];

/** @param {Row} option @param {string} help */
const optionField = ({option, example, default_value: standard, required}, help) => field(required ? `${option} (required)` : option,
  h('input', {name: option, placeholder: example ? example.replace(/^\w+ = '(.*)'$/, '$1') : standard, autocomplete: 'off', spellcheck: 'false'}),
  help.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').replaceAll('`', '')
    .replace(/^Where .* is\.$/, '$& Write env:NAME or file:PATH, and not the secret itself.'));

/** @param {AbortSignal} signal @param {HTMLElement} steps */
export async function connectionForm(signal, steps) {
  const [options, connections] = await Promise.all([
    sql("SELECT * FROM dataprism.source_options WHERE connector <> 'http' AND option NOT IN ('connector', 'connection')", {signal}),
    sql('SELECT name, connector FROM dataprism.connections', {signal}),
  ]);
  /** @type {Map<string, Row>} */
  const origins = new Map([
    ...connections.map(row => /** @type {[string, Row]} */ ([`${row.name} (a connection to ${row.connector})`, row])),
    ...options.map(({connector}) => /** @type {[string, Row]} */ ([connector, {connector}])),
  ]);
  const [fields, next] = [h('div', 'stack'), turns(signal)];
  const name = h('input', {value: 'events', spellcheck: 'false'});
  let origin = connections[0] || {connector: 'kafka'};

  /** @param {string} label */
  function choose(label) {
    origin = origins.get(label) || origin;
    const own = options.filter(row => row.connector === origin.connector && !(origin.name && row.of_connection));
    const isMain = (/** @type {Row} */ row) => row.required || usual.includes(row.option);
    const grid = (/** @type {Row[]} */ rows) => h('div', 'fields', rows.map(row => optionField(row, row.help)));
    put(fields, grid(own.filter(isMain).sort((one, other) => other.required - one.required)),
      h('details', '', h('summary', '', 'More options'), grid(own.filter(row => !isMain(row)))));
    put(steps);
  }

  function text() {
    const given = [...fields.querySelectorAll('input')].filter(input => input.value).map(input => `${input.name} = ${literal(input.value)}`);
    return `CHECK CONNECTOR WITH (${[origin.name ? `connection = ${literal(origin.name)}` : `connector = ${literal(origin.connector)}`,
      ...given].join(', ')})`;
  }

  async function check() {
    const life = next();
    put(steps, loading());
    try {
      const rows = await sql(text(), {signal: life});
      const texts = (/** @type {string} */ kind) => rows.filter(row => row.kind === kind).map(row => row.text);
      const [statement] = texts('statement');
      const create = statement && await createStep(life,
        statement.replace(/^CREATE SOURCE ("([^"]|"")*"|\S+)/, () => `CREATE SOURCE ${quoted(name.value.trim() || 'events')}`),
        'Create the source', async table => {
          const view = await viewStep(life, table);
          put(steps, notice('good', `The source ${table.name} is created.`), view.element);
          view.focus();
        });
      put(steps, texts('missing').map(line => notice('bad', capital(line))),
        (statement || !texts('missing').length) && previewCard(texts('record'), texts('note'), texts('refused')), create && create.element);
      if (create) create.focus();
    } catch (error) {
      if (!life.aborted) put(steps, problem(error));
    }
  }

  const go = button('Check and preview', check, {style: 'primary'});
  const first = connections.length ? [...origins.keys()][0] : 'kafka';
  choose(first);
  return card('Connection', sqlButton('Connection', () => [text()]),
    h('div', {class: 'padded stack', onkeydown: event => (event.key === 'Enter' && event.target.tagName === 'INPUT' ? go.click() : undefined)},
      h('div', 'fields', field('Read from', select([...origins.keys()], first, choose)), field('Name of the source', name)), fields),
    h('footer', 'actions', go));
}
