// What the node says of a release: its plan, and how its rows differ.

import {h} from '../core/dom.js';
import {bytes, capital, count, percent, plural, seconds} from '../core/format.js';
import {sqlButton} from '../ui/code.js';
import {badge, card, empty, muted, notice, table} from '../ui/parts.js';

/**
 * A statement, with the lines marked that the other lacks.
 * @param {string} text @param {string} other @param {'del' | 'ins'} mark
 */
function version(text, other, mark) {
  const known = new Set(other.split('\n').map(line => line.trim()));
  return h('pre', 'code plain', text.split('\n').map(line => h(known.has(line.trim()) ? 'div' : mark, '', line || ' ')));
}

/** @param {Row} line */
function planned(line) {
  const {oldStatement: before = '', newStatement: after = '', trial} = line;
  const cost = line.change !== 'dropped' && [
    `keeps ${plural(line.operatorsKept, 'operator')}, builds ${count(line.operatorsBuilt)}`, `reads ${plural(line.records, 'record')}`,
    `time ${line.seconds == null ? 'unknown' : seconds(line.seconds)}`, `memory ${line.bytes == null ? 'unknown' : bytes(line.bytes)}`,
  ].join(' · ');
  return h('div', 'finding',
    h('div', 'lead', badge(line.change), h('strong', '', line.name), muted(line.formerName ? `was ${line.formerName}` : line.kind.toLowerCase()),
      h('span', 'when', cost)),
    line.missingBefore && notice('warn', `It would lack the results of the records before ${line.missingBefore}.`),
    trial && trial.refused > 0 && notice('warn', `It refuses ${count(trial.refused)} of the newest ${count(trial.read)} records: ${trial.reasons.join('; ')}`),
    line.change === 'changed' && h('div', 'columns', version(before, after, 'del'), version(after, before, 'ins')));
}

/** @param {Row[]} effects */
const effectsTable = (effects = []) => effects.length > 0 && table(effects, [
  {title: 'Effect', cell: effect => h('code', '', effect.id)},
  {title: 'What happens', cell: effect => capital(effect.text), style: 'prose'},
  {title: 'Verdict', cell: effect => (effect.verdict === 'harmless' ? muted('harmless') : badge(effect.verdict))},
]);

/** @param {Row} plan the answer of `releases/plan` */
export const planCard = plan => card('Plan', null,
  plan.notes.map((/** @type {string} */ note) => notice('warn', capital(note))),
  plan.relations.length ? h('div', 'findings', plan.relations.map(planned)) : empty('check', 'No relation would change'),
  effectsTable(plan.effects),
  h('footer', 'muted', plan.others.map((/** @type {string} */ other) => h('p', '', capital(other))),
    h('p', '', plan.rules.length ? `The gate will ask: ${plan.rules.join('; ')}` : 'The gate has no rules.'),
    plan.leftAlone.length > 0 && h('p', '', `It leaves ${plural(plan.leftAlone.length, 'relation')} alone.`)));

/** @param {Row} relation */
function samples({columns, samples: all}) {
  const rows = all.flatMap((/** @type {Row} */ sample) => ['old', 'new'].filter(side => sample[side])
    .map(side => ({side, values: sample[side], other: sample[side === 'old' ? 'new' : 'old'], times: sample.count})));
  return table(rows, [
    {title: 'Version', cell: row => muted(row.side + (row.times > 1 ? ` × ${count(row.times)}` : ''))},
    ...columns.map((/** @type {string} */ title, /** @type {number} */ place) => ({title, cell(/** @type {Row} */ row) {
      const isSame = row.other && row.other[place] === row.values[place];
      return h(isSame ? 'span' : row.side === 'old' ? 'del' : 'ins', 'value', row.values[place] == null ? 'NULL' : row.values[place]);
    }})),
  ]);
}

/** @param {Row} relation */
function difference(relation) {
  const {onlyOld, onlyNew, changed} = relation;
  const lines = [
    ...[['New columns', relation.columnsAdded], ['Dropped columns', relation.columnsDropped], ['New types', relation.columnsRetyped],
      ['Changed columns', Object.entries(relation.changedColumns).map(([name, rows]) => `${name} (${count(rows)})`)]]
      .filter(([, list]) => list.length).map(([title, list]) => `${title}: ${list.join(', ')}.`),
    ...relation.slices.map((/** @type {Row} */ slice) =>
      `They gather where ${slice.condition}: ${percent(slice.shareOfDifferences)} of the differences, ${percent(slice.shareOfRows)} of all rows.`),
  ];
  const counts = `${count(changed)} changed, ${count(onlyOld - changed)} only in the old, ${count(onlyNew - changed)} only in the new`;
  return h('div', 'finding',
    h('div', 'lead', h('strong', '', relation.name),
      relation.notCompared ? muted(`not compared: ${relation.notCompared}`) : [h('span', '', onlyOld + onlyNew ? counts : 'the same rows'),
        h('span', 'when', `${count(relation.rowsOld)} → ${plural(relation.rowsNew, 'row')}`)]),
    lines.map(line => h('p', 'muted', line)), relation.samples.length > 0 && samples(relation));
}

/** @param {Row} diff the answer of `releases/diff` */
export const differenceCard = diff => card(`Difference of release ${diff.release}`,
  [diff.epoch != null && muted(`at epoch ${count(diff.epoch)}`), sqlButton('Difference', () => [`DIFF RELEASE ${diff.release}`])],
  diff.isBlocked ? notice('bad', 'The gate blocks this release.') : notice('good', diff.rules.length ? 'The gate lets it pass.' : 'The gate has no rules.'),
  h('div', 'findings',
    diff.rules.map((/** @type {Row} */ rule) => h('div', 'finding',
      h('div', 'lead', badge(rule.holds ? 'holds' : 'broken'), h('code', '', rule.rule)), h('p', 'muted', capital(rule.finding)))),
    diff.relations.map(difference)),
  effectsTable(diff.effects));
