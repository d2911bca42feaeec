// Loads a library when a page first needs it. Each sets a global name.

/** @param {string} name */
const load = name => import(`../lib/${name}.js`);

export const loadLayout = () => load('dagre').then(() => window.dagre);
export const loadCharts = () => load('chart').then(() => window.Chart);

const keywords = `all alter and as asc begin between by cascade case cast check commit create cross delete desc distinct drop else end except
  exists explain false filter from full grant group having if in inner insert intersect interval into is join key lateral left like limit
  not null offset on or order outer over partition primary recursive replace returning revoke right rollback select set show table then
  to true union update using values view when where window with analyze materialized source sink connection connector release gate
  expectation alert violation unchanged changes retry dismiss correct dead letters of why stop for diff switch stage apply trace`;

/** The words of SQL that are coloured and completed. */
export const words = keywords.split(/\s+/);

export async function loadEditor() {
  await load('codemirror');
  const {CodeMirror} = window;
  CodeMirror.defineMIME('dataprism', {
    ...CodeMirror.resolveMode('text/x-pgsql'), client: {}, keywords: Object.fromEntries(words.map(word => [word, true])),
  });
  return CodeMirror;
}
