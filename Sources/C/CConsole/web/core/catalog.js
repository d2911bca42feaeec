// Who the user is, which relations there are, and how they are doing.

import {sql} from './api.js';
import {idOf} from './names.js';

/** The row of `dataprism.session`. It only decides what is offered: the node checks each request. */
export const session = {user_name: '', may_create: false, may_monitor: false, may_operate: false};

export async function loadSession() {
  Object.assign(session, (await sql('SELECT * FROM dataprism.session'))[0]);
}

/** @param {AbortSignal} [signal] @returns {Promise<Map<string, Relation>>} by id, in the order of their names */
export async function loadRelations(signal) {
  const [rows, edges] = await Promise.all([
    sql(`SELECT schema, name, kind, owner, key, comment, may_read, may_read_dead_letters, may_steer, owns
FROM dataprism.relations JOIN dataprism.privileges USING (schema, name) WHERE ${serves}`, {signal}),
    sql('SELECT * FROM dataprism.dependencies', {signal}),
  ]);
  const order = new Intl.Collator('en', {numeric: true});
  rows.sort((one, other) => order.compare(one.name, other.name) || order.compare(one.schema, other.schema));
  /** @type {Map<string, Relation>} */
  const all = new Map(rows.map(row => [idOf(row), {.../** @type {Relation} */ (row), id: idOf(row), inputs: [], readers: []}]));
  for (const edge of edges) {
    const [reader, input] = [all.get(idOf(edge)), all.get(idOf({schema: edge.input_schema, name: edge.input_name}))];
    if (reader && input && !reader.inputs.includes(input)) reader.inputs.push(input);
  }
  for (const reader of all.values()) for (const input of reader.inputs) input.readers.push(reader);
  return all;
}

/**
 * Whether the node keeps its rows up to date with operators.
 * @param {Relation} relation
 */
export const isMaintained = relation => ['materialized view', 'expectation'].includes(relation.kind);

/** The condition that leaves out the versions in `staged` and `previous`. */
export const serves = 'schema NOT IN (SELECT schema FROM dataprism.versions)';

/** A row for each relation. */
export const figuresSQL = `SELECT schema, name, r.kind, coalesce(a.state, e.state, nullif(s.state, 'passive'), k.state, v.state) AS state,
       t.rows_in, t.rows_out, t.lag, v.rows, v.memory, f.broken,
       extract(epoch FROM f.freshness) AS freshness, extract(epoch FROM f.promise) AS promise,
       CASE WHEN r.kind <> 'alert' THEN coalesce(s.connector, k.connector) END AS connector,
       coalesce(v.error, s.error, k.error) AS error
FROM (SELECT * FROM dataprism.relations WHERE ${serves}) r
LEFT JOIN dataprism.views v USING (schema, name)
LEFT JOIN dataprism.sources s USING (schema, name)
LEFT JOIN dataprism.sinks k USING (schema, name)
LEFT JOIN dataprism.expectations e USING (schema, name)
LEFT JOIN (SELECT schema, name, min(state) AS state FROM dataprism.alerts GROUP BY 1, 2) a USING (schema, name)
LEFT JOIN dataprism.rates t USING (schema, name)
LEFT JOIN dataprism.freshness f USING (schema, name)`;

/**
 * One word for a row of `figuresSQL`.
 * @param {Row} figures @returns {string}
 */
export function stateOf({state, broken}) {
  if (broken && ['ready', 'running'].includes(state)) return 'late';
  return !state || state === 'passive' ? 'ready' : state;
}
