// Users, roles, grants and tokens. Each change is one statement, which the node checks.

import {sql} from '../core/api.js';
import {loadRelations, session} from '../core/catalog.js';
import {h, put} from '../core/dom.js';
import {bytes, count, time} from '../core/format.js';
import {fullName, literal, quoted, sqlName} from '../core/names.js';
import {refresh} from '../core/poll.js';
import {button, done} from '../ui/buttons.js';
import {code} from '../ui/code.js';
import {ask, confirm, openDialog} from '../ui/dialog.js';
import {panel} from '../ui/panel.js';
import {empty, field, heading, muted, notice, select, table} from '../ui/parts.js';

const readyMade = ['admin', 'deployer', 'monitor', 'operator', 'public', 'reader', 'writer'];
const shownMax = 200;

/** @param {string[]} options */
const choice = (options, chosen = options[0]) => select(options, chosen, () => undefined);
/** @returns {Promise<string[]>} */
const roleNames = async () => (await sql('SHOW ALL ROLES')).map(row => row.name).filter(name => name !== 'public');
const passwordInput = (required = false) => h('input', {type: 'password', autocomplete: 'new-password', required});

/** @param {string} text @param {string} outcome */
const run = (text, outcome) => sql(text).then(() => done(outcome));

/** @param {string} verb @param {string} text @param {string} outcome */
async function confirmed(verb, text, outcome) {
  if (await confirm(`${verb}?`, code(text), verb, true)) await run(text, outcome);
}

/** @param {'user' | 'role'} kind */
async function create(kind) {
  // The first user must be able to get back in.
  const isFirst = kind === 'user' && !sessionStorage.getItem('token') && (await sql('SHOW ALL USERS')).every(row => row.name === 'admin');
  const [name, password] = [h('input', {required: true, autocomplete: 'off'}), passwordInput(isFirst)];
  const role = choice(['', ...await roleNames()], isFirst ? 'admin' : '');
  await ask(`New ${kind}`, [
    isFirst && notice('warn', 'Once a user exists, all clients must log in. So must you.'), field('Name', name),
    kind === 'user' && field('Password', password, isFirst ? '' : 'A program needs none. Give it a token.'), field('Member of', role),
  ], 'Create', () => run(`CREATE ${kind.toUpperCase()} ${quoted(name.value.trim())}${password.value && ` PASSWORD ${literal(password.value)}`}${
    role.value && ` IN ROLE ${quoted(role.value)}`}`, `The ${kind} ${name.value} was created.`));
}

/** @param {Row} row */
async function changeRoles(row) {
  const boxes = (await roleNames()).filter(name => name !== row.name)
    .map(name => h('input', {type: 'checkbox', value: name, checked: `, ${row.member_of}, `.includes(`, ${name}, `)}));
  await ask(`Roles of ${row.name}`, boxes.map(box => h('label', 'check', box, box.value)), 'Save', () => run(
    `BEGIN; ${boxes.filter(box => box.checked !== box.defaultChecked).map(box =>
      `${box.checked ? 'GRANT' : 'REVOKE'} ${quoted(box.value)} ${box.checked ? 'TO' : 'FROM'} ${quoted(row.name)};`).join(' ')} COMMIT`,
    `The roles of ${row.name} were saved.`));
}

/** @param {string} user */
function changePassword(user) {
  const password = passwordInput(true);
  return ask(`Password of ${user}`, field('New password', password), 'Save',
    () => run(`ALTER USER ${quoted(user)} PASSWORD ${literal(password.value)}`, 'The password was changed.'));
}

async function grant() {
  const own = [...(await loadRelations()).values()].filter(relation => relation.owns && relation.kind !== 'sink');
  const [right, on, columns] = [choice(['SELECT', 'INSERT', 'UPDATE', 'DELETE', 'ALL']), choice(own.map(sqlName)), h('input')];
  const to = h('input', {list: 'roles', required: true, autocomplete: 'off'});
  on.required = true;
  await ask('Grant a right', [
    field('Right', right), field('On', on, 'The relations that you own.'), field('Columns', columns, 'With commas between them. Empty for all.'),
    field('To', to), h('datalist', {id: 'roles'}, [...await roleNames(), 'public'].map(value => h('option', {value}))),
  ], 'Grant', () => {
    const some = columns.value.trim() && ` (${columns.value.split(',').map(name => quoted(name.trim())).join(', ')})`;
    return run(`GRANT ${right.value}${some} ON ${on.value} TO ${quoted(to.value.trim())}`, 'The right was granted.');
  });
}

/**
 * The list has its names without quotes.
 * @param {Row} row
 */
async function revoke({role, right}) {
  const [, verb, column, object] = /^([A-Z ]+?)(?: \((.*?)\))? ON (.*)$/s.exec(right) || [];
  const all = [...(await loadRelations()).values()];
  const relation = !/USAGE|CREATE/.test(verb) && [object, object.replace(/ GRANTED BY .*$/s, '')]
    .flatMap(name => all.filter(one => fullName(one) === name))[0];
  const [, kind, name] = /^(SCHEMA|CONNECTION|SECRET) (.*)$/s.exec(object) || [];
  const target = relation ? sqlName(relation) : kind ? `${kind} ${kind === 'SECRET' ? literal(name.slice(1, -1)) : quoted(name)}`
    : /^(FILES|ADDRESSES|SECRETS)$/.test(object) ? object : quoted(object);
  await confirmed('Revoke', `REVOKE ${verb}${column ? ` (${quoted(column)})` : ''} ON ${target} FROM ${quoted(role)}`, 'The right was revoked.');
}

async function createToken() {
  const user = choice((await sql('SHOW ALL USERS')).map(row => row.name), session.user_name);
  const [name, expires] = [h('input', {required: true}), choice(['1 day', '30 days', '90 days', '365 days'], '90 days')];
  let token = '';
  await ask('New token', [field('Name', name), field('For', user), field('Expires after', expires)], 'Create', async () => {
    [{token}] = await sql(`CREATE TOKEN ${quoted(name.value.trim())} FOR ${quoted(user.value)} WITH (expires = ${literal(expires.value)})`);
    refresh();
  });
  if (!token) return;
  const shown = h('input', {readonly: true, value: token});
  openDialog('The new token', 'narrow', field('Token', shown, 'Copy it now. It is not shown again.'));
  shown.focus();
  shown.select();
}

/** @param {AbortSignal} signal */
function grants(signal) {
  const filter = h('input', {type: 'search', placeholder: 'Filter', 'aria-label': 'Filter the grants', oninput: refresh});
  return panel(signal, {title: 'Grants', sql: 'SHOW ALL GRANTS', seconds: 15, actions: [filter, button('Grant', grant, {icon: 'plus'})], render(all) {
    const rows = all.filter(({role, right}) => !right.startsWith('OWNER OF') && !isOfOtherVersion(right)
      && `${role} ${right}`.toLowerCase().includes(filter.value.trim().toLowerCase()));
    if (!rows.length) return empty('lock', 'No grants', 'Owners and the ready-made roles need none.');
    return [table(rows.slice(0, shownMax), [
      {title: 'Role', cell: row => h('b', '', row.role)}, {title: 'Right', cell: row => h('code', '', row.right), style: 'prose'},
      {title: 'Actions', cell: row => row.right.includes(' ON ') && button('Revoke', () => revoke(row), {style: 'small'}), style: 'actions'},
    ], row => JSON.stringify(row)), rows.length > shownMax && h('footer', 'muted', `These are ${shownMax} of ${count(rows.length)}. Filter to see others.`)];
  }});
}

/** @param {string} right */
const isOfOtherVersion = right => / ON (previous|staged)\./.test(right);

const limitsSQL = `SELECT * FROM dataprism.roles JOIN dataprism.role_use USING (name)
WHERE views > 0 OR coalesce(connections_limit, queries_limit, memory_limit, view_memory_limit, view_disk_limit, cpu_limit) IS NOT NULL
ORDER BY name`;

/**
 * Shows how much of something a role uses, beside its limit if it has one.
 * @param {number | null} used @param {number | null} limit @param {(value: number) => string} write
 */
const useOf = (used, limit, write) => (used == null ? '–' : [write(used), limit != null && muted(` of ${write(limit)}`)]);

/** @param {AbortSignal} signal */
function limits(signal) {
  return panel(signal, {title: 'Limits and use', sql: limitsSQL, seconds: 5, render: rows => (rows.length ? [table(rows, [
    {title: 'Role', cell: row => h('b', '', row.name)},
    {title: 'Views', cell: row => count(row.views), style: 'number'},
    {title: 'Views’ memory', cell: row => useOf(row.view_memory, row.view_memory_limit, bytes), style: 'number'},
    {title: 'Views’ disk', cell: row => useOf(row.view_disk, row.view_disk_limit, bytes), style: 'number'},
    {title: 'Busy workers', style: 'number',
      cell: row => [row.busy.toFixed(2), row.cpu_limit != null && muted(`, at most ${row.cpu_limit}% of all`)]},
    {title: 'Connections', cell: row => useOf(row.connections, row.connections_limit, count), style: 'number'},
    {title: 'Queries', cell: row => useOf(row.queries, row.queries_limit, count), style: 'number'},
    {title: 'Queries’ memory', cell: row => useOf(row.memory, row.memory_limit, bytes), style: 'number'},
  ], row => row.name), h('footer', 'muted',
    'A limit holds on each node. The figures of views are sums over all nodes. Connections and queries are those on this node.')]
    : empty('lock', 'No role has limits or views', 'ALTER ROLE … SET (view_memory = \'2GB\') sets a limit.'))});
}

/** @type {Page} */
export async function page(root, signal) {
  const [{roles}] = await sql('SHOW ALL ACCESS', {signal});
  const refusal = !roles.split(', ').includes('admin') && 'This needs the role admin.';
  put(root, heading('Users and grants', refusal ? 'Your roles, rights and tokens.' : 'Who may log in, and what they may do.',
    button('New role', () => create('role'), {refusal}), button('New user', () => create('user'), {icon: 'plus', style: 'primary', refusal})),
  panel(signal, {title: 'Users and roles', sql: 'SHOW ALL ROLES', seconds: 15, render: rows => [
    table(rows.filter(row => row.login || !readyMade.includes(row.name)), [
      {title: 'Name', cell: row => h('b', '', row.name)}, {title: 'Kind', cell: row => muted(row.login ? 'user' : 'role')},
      {title: 'Password', cell: row => (row.password ? 'set' : '–')}, {title: 'Member of', cell: row => row.member_of || '–', style: 'prose'},
      {title: 'Actions', style: 'actions', cell: row => [
        row.login && button('Password', () => changePassword(row.name), {style: 'small', refusal: row.name !== session.user_name && refusal}),
        !readyMade.includes(row.name) && [button('Roles', () => changeRoles(row), {style: 'small', refusal}),
          button('Drop', () => confirmed('Drop', `DROP ROLE ${quoted(row.name)}`, `${row.name} was dropped.`), {style: 'small', refusal})],
      ]},
    ], row => row.name), h('footer', 'muted', `The ready-made roles are ${readyMade.join(', ')}.`)]}),
  limits(signal),
  grants(signal),
  panel(signal, {title: 'Tokens', sql: 'SHOW ALL TOKENS', seconds: 15, actions: button('New token', createToken, {icon: 'plus'}),
    render: rows => (rows.length ? table(rows, [
      {title: 'Name', cell: row => h('b', '', row.name || row.id)}, {title: 'User', cell: row => row.user},
      {title: 'Scope', cell: row => row.scope || '–'}, {title: 'Expires', cell: row => time(row.expires)},
      {title: 'Actions', style: 'actions',
        cell: row => button('Drop', () => confirmed('Drop', `DROP TOKEN ${literal(row.id)}`, 'The token was dropped.'), {style: 'small'})},
    ], row => row.id) : empty('keys', 'No tokens', 'Programs log in with them.'))}));
}
