// Names and texts, as SQL and as addresses write them.

/** @param {string} text */
export const literal = text => `'${text.replaceAll("'", "''")}'`;

const reserved = new Set(`all analyse analyze and any array as asc asymmetric authorization binary both case cast check collate collation
  column concurrently constraint create cross current_catalog current_date current_role current_schema current_time current_timestamp
  current_user default deferrable desc distinct do else end except false fetch for foreign freeze from full grant group having ilike in
  initially inner intersect into is isnull join lateral leading left like limit localtime localtimestamp natural not notnull null offset
  on only or order outer overlaps placing primary references returning right select session_user similar some symmetric system_user
  table tablesample then to trailing true union unique user using variadic verbose when where window with
  log node sink source view`.split(/\s+/));

/** @param {string} name */
export const quoted = name => (/^[a-z_][a-z0-9_]*$/.test(name) && !reserved.has(name) ? name : `"${name.replaceAll('"', '""')}"`);

/** @param {Named} named */
export const sqlName = ({schema, name}) => (schema === 'public' ? '' : `${quoted(schema)}.`) + quoted(name);

/**
 * As the node's messages have it.
 * @param {Named} named
 */
export const fullName = ({schema, name}) => (schema === 'public' ? name : `${schema}.${name}`);

/**
 * The condition for its rows in the schema `dataprism`.
 * @param {Named} named
 */
export const isNamed = ({schema, name}) => `schema = ${literal(schema)} AND name = ${literal(name)}`;

/** @param {Named | Row} named */
export const idOf = named => JSON.stringify([named.schema, named.name]);

/** @param {string[]} path */
export const address = (...path) => `#/${path.map(encodeURIComponent).join('/')}`;
