// The first page: how the pipeline is doing, and its graph.

import {sql} from '../core/api.js';
import {figuresSQL, isMaintained, loadRelations, serves, session, stateOf} from '../core/catalog.js';
import {h, patch, put} from '../core/dom.js';
import {bytes, capital, compact, count, plural, rate, seconds} from '../core/format.js';
import {loadLayout} from '../core/libraries.js';
import {address, fullName, idOf, sqlName} from '../core/names.js';
import {poll, turns} from '../core/poll.js';
import {makeCanvas, statesIn} from '../graph/canvas.js';
import {overview} from '../graph/overview.js';
import {partAround, wholeMax} from '../graph/part.js';
import {cause, whatIfButton} from '../ui/answers.js';
import {button, linkButton} from '../ui/buttons.js';
import {sqlButton} from '../ui/code.js';
import {icon} from '../ui/icons.js';
import {live, panel, tiles} from '../ui/panel.js';
import {badge, card, empty, facts, heading, loading, muted, notice, problem, relationLink} from '../ui/parts.js';

const statusSQL = `SELECT records_per_second, epoch, memory, views_memory, views_memory_limit, warnings,
       extract(epoch FROM latency_p50) AS p50, extract(epoch FROM latency_p99) AS p99
FROM dataprism.status`;

const causesSQL = `SELECT DISTINCT ON (cause, subject) *, count(*) OVER (PARTITION BY cause, subject) - 1 AS others
FROM dataprism.causes WHERE rank = 1 AND problem = 'late' AND ${serves}
ORDER BY cause, subject, name = subject DESC, share DESC NULLS LAST, schema, name LIMIT 20`;

/**
 * The node's warnings, folded into one line so that the graph stays in sight. The line has their number and the first of them.
 */
function foldedWarnings() {
  const [line, list] = [h('summary'), h('div', 'stack')];
  // Only the contents are replaced later, so the list stays open once the user has opened it.
  const element = h('details', {class: 'warnings', hidden: true}, line, list);
  /** @param {string[]} texts */
  function show(texts) {
    element.hidden = !texts.length;
    patch(line, h('b', '', plural(texts.length, 'warning')), h('span', '', capital(texts[0] || '')));
    patch(list, texts.map(text => notice('warn', capital(text))));
  }
  return {element, show};
}

/** @param {AbortSignal} signal */
function status(signal) {
  const warnings = foldedWarnings();
  return [tiles(signal, statusSQL, row => {
    warnings.show(session.may_operate ? row.warnings : []);
    return [
      {label: 'Records', value: rate(row.records_per_second), note: `epoch ${count(row.epoch)}`},
      {label: 'Append to answer', value: seconds(row.p50), note: row.p99 == null ? 'no records lately' : `99% within ${seconds(row.p99)}`},
      {label: 'Views’ memory', value: bytes(row.views_memory), note: `of ${bytes(row.views_memory_limit)}`},
      {label: 'Node’s memory', value: bytes(row.memory), note: location.host},
    ];
  }), warnings.element];
}

/** @type {Page} */
export async function page(root, signal, [schema, name]) {
  /** @type {Map<string, Relation>} */
  let relations = new Map();
  /** @type {Map<string, Row>} */
  let figures = new Map();
  /** @type {Map<string, string>} */
  let outcomes = new Map();
  /** @type {Relation[]} */
  let groups = [];
  // Without a centre, a large pipeline is shown as its overview.
  let [centre, part, chosen] = [name ? idOf({schema, name}) : '', 0, name ? idOf({schema, name}) : ''];
  const [stage, trouble, pager, names] = [h('div', 'stage', loading()), h('div'), h('span', 'actions'), h('datalist', {id: 'relations'})];
  const [details, why] = [h('div', 'stack'), h('div')];
  const inspector = h('aside', {class: 'inspector', 'aria-label': 'The chosen relation', hidden: true}, details, why);
  const finder = h('input', {list: 'relations', placeholder: 'Find a relation', 'aria-label': 'Find a relation', onchange() {
    const found = [...relations.values()].find(relation => fullName(relation) === finder.value);
    if (!found) return;
    finder.value = '';
    goTo(found);
  }});
  const late = panel(signal, {title: 'What is late, and why', sql: causesSQL, render: rows => {
    late.hidden = !rows.length;
    return h('div', 'findings short', rows.map(row => cause(row, [relationLink(row), row.others > 0 && muted(`and ${count(row.others)} more`)])));
  }});
  late.hidden = true;
  put(root,
    heading('Pipeline', 'From sources to sinks, as it runs now.', whatIfButton('What if the log stops?', 'the log', 'LOG', {onRows: mark}),
      linkButton('New source', '#/new', {icon: 'plus', style: 'primary'})),
    session.may_monitor && status(signal), late,
    card('Graph', [pager, finder, names, sqlButton('Graph', () => [figuresSQL, 'SELECT * FROM dataprism.dependencies'])], trouble, stage));

  const nextChoice = turns(signal);
  const first = Promise.all([loadRelations(signal), sql(figuresSQL, {signal})]);
  // A failure is shown when the answer is taken.
  first.catch(() => undefined);
  const canvas = makeCanvas(await loadLayout(), choose);

  /** @param {Row[]} rows of `EXPLAIN STOP` */
  function mark(rows) {
    outcomes = new Map(rows.filter(row => ['table', 'view', 'sink'].includes(row.aspect) && row.outcome !== 'goes on')
      .map(row => [row.subject, row.outcome]));
    draw();
  }

  /** @param {Relation | null} relation */
  function choose(relation) {
    chosen = relation ? relation.id : '';
    const life = nextChoice();
    const text = relation && !relation.members && (isMaintained(relation) || relation.kind === 'sink') && `EXPLAIN WHY ${sqlName(relation)}`;
    put(why, text && [h('header', '', h('h3', '', 'Why'), sqlButton('Why', () => [text])),
      live(life, text, 3, rows => rows.slice(0, 2).map(row => cause(row)))]);
    draw();
  }

  /** @param {Relation | null} relation null for the overview */
  function goTo(relation) {
    [centre, part] = [relation ? relation.id : '', 0];
    choose(relation);
    const box = stage.querySelector('.box[tabindex="0"]');
    if (box instanceof HTMLElement && document.activeElement !== finder) box.focus();
  }

  /** @param {Relation} group */
  function listMembers(group) {
    patch(details,
      h('header', '', icon(group.kind), h('div', '', h('h3', '', group.name), h('small', '', group.comment)),
        button('Close', () => choose(null), {icon: 'close', style: 'quiet bare'})),
      h('div', 'members', statesIn(group, figures, outcomes).map(({relation, state}) =>
        h('button', {'data-key': relation.id, onclick: () => goTo(relation)}, h('span', '', fullName(relation)), badge(state)))));
  }

  /** @param {Relation} relation */
  function inspect(relation) {
    const row = figures.get(relation.id) || {};
    /** @type {[string, Child][]} */
    const known = [
      ['State', badge(stateOf(row))], ['Connector', row.connector], ['Rows in', rate(row.rows_in)], ['Rows out', rate(row.rows_out)],
      ['Lag', compact(row.lag)], ['Freshness', seconds(row.freshness)], ['Promise', seconds(row.promise)], ['Rows', count(row.rows)],
      ['Memory', bytes(row.memory)],
    ];
    patch(details,
      h('header', '', icon(relation.kind), h('div', '', h('h3', '', fullName(relation)), h('small', '', relation.kind)),
        button('Close', () => choose(null), {icon: 'close', style: 'quiet bare'})),
      h('div', 'actions', linkButton('Open', address('relations', relation.schema, relation.name), {style: 'primary small'}),
        whatIfButton('What if this stops?', fullName(relation), sqlName(relation), {style: 'small', onRows: mark}),
        relations.size > wholeMax && relation.id !== centre && button('Show its part', () => goTo(relation), {style: 'small'})),
      row.error && notice('bad', row.error), facts(known.filter(([, value]) => value && value !== '–')));
  }

  /** @param {number} wanted */
  function turn(wanted) {
    part = wanted;
    draw();
  }

  function draw() {
    const all = [...relations.values()];
    finder.hidden = !all.length;
    if (!all.length) {
      patch(pager);
      put(stage, empty('pipeline', 'Nothing flows yet', session.may_create
        ? 'Drop a CSV file anywhere on this page, connect a source, or write SQL.' : 'You have no right on any relation.',
      session.may_create && h('div', 'actions', linkButton('Add a source', '#/new', {style: 'primary'}), linkButton('Write SQL', '#/sql'))));
      return;
    }
    const middle = relations.get(centre);
    const shown = all.length > wholeMax && middle ? partAround(middle, part) : null;
    const members = shown ? shown.members : all.length > wholeMax ? groups : all;
    part = shown ? shown.page : 0;
    patch(pager, members === groups && muted(`All ${count(all.length)} relations, in groups`), shown && middle && [
      button('Overview', () => goTo(null), {icon: 'fit', style: 'small'}),
      h('span', 'muted', `${shown.members.length} of ${count(all.length)} relations, around `, h('b', '', fullName(middle))),
      shown.pages > 1 && [button('Previous part', () => turn((part || shown.pages) - 1), {icon: 'left', style: 'quiet bare'}),
        h('span', '', `${part + 1} / ${shown.pages}`),
        button('Next part', () => turn((part + 1) % shown.pages), {icon: 'right', style: 'quiet bare'})]]);
    const relation = members.find(({id}) => id === chosen) || relations.get(chosen) || null;
    inspector.hidden = !relation;
    if (relation) (relation.members ? listMembers : inspect)(relation);
    if (!canvas.element.isConnected) put(stage, canvas.element, inspector);
    canvas.draw({members, figures, chosen: relation, outcomes});
  }

  let round = 0;
  poll(signal, 2, async () => {
    round += 1;
    const [found, rows] = round === 1 ? await first : [relations, await sql(figuresSQL, {signal})];
    figures = new Map(rows.map(row => [idOf(row), row]));
    // Dependencies change seldom: with the names, or by a release.
    const isStale = round % 8 === 0 || found.size !== figures.size || [...figures.keys()].some(id => !found.has(id));
    const newest = isStale ? await loadRelations(signal) : found;
    if (newest !== relations) patch(names, [...newest.values()].map(relation => h('option', {value: fullName(relation)})));
    if (newest !== relations && newest.size > wholeMax) groups = overview([...newest.values()]);
    relations = newest;
    patch(trouble);
    if (round === 1) choose(relations.get(chosen) || null);
    else draw();
  }, error => patch(trouble, problem(error)));
}
