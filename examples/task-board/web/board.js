import {Client} from 'dataprism';

const STAGES = [['backlog', 'Backlog'], ['doing', 'In progress'], ['review', 'In review'], ['done', 'Done']];
const login = new URLSearchParams(location.search).get('as') || 'ada';

async function post(path, fields, token) {
  const headers = token ? {Authorization: `Bearer ${token}`} : {};
  const answer = await fetch(path, {method: 'POST', headers, body: JSON.stringify(fields)});
  const body = await answer.json();
  if (!answer.ok) throw new Error(body.message);
  return body;
}

async function fetchToken() {
  return (await post('/api/token', {login})).token;
}

/** Makes an element. Its texts stay texts. */
function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

function byID(id) {
  return document.getElementById(id);
}

function capitalised(word) {
  return word.charAt(0).toUpperCase() + word.slice(1);
}

function avatar(name) {
  const made = element('span', {className: 'avatar', title: name}, name.split(' ').map(word => word[0]).join(''));
  made.style.setProperty('--hue', [...name].reduce((sum, letter) => sum + 47 * letter.charCodeAt(0), 0) % 360);
  return made;
}

function start(site) {
  const client = new Client({url: site.dataprism, token: fetchToken});
  const columns = STAGES.map(([stage]) => client.query('cards_in', {wanted: stage}));
  const progress = client.query('progress');
  const colleagues = client.query('colleagues');
  const me = client.query('me');
  const queries = [...columns, progress, colleagues, me];
  let unseenWrites = 0;
  let refusal = '';

  /** Writes to PostgreSQL through the application's server. The page says "Saving" until its rows show the write. */
  async function write(path, fields) {
    unseenWrites++;
    refusal = '';
    render();
    try {
      const {position} = await post(path, fields, await fetchToken());
      await client.waitFor(position);
    } catch (error) {
      refusal = `${capitalised(error.message)}.`;
    }
    unseenWrites--;
    render();
  }

  function card(task, place) {
    const moves = [[STAGES[place - 1], '←'], [STAGES[place + 1], '→']].filter(([stage]) => stage).map(([[stage, heading], arrow]) =>
      element('button', {ariaLabel: `Move to ${heading}`, onclick: () => write('/api/move', {id: task.id, stage})}, arrow));
    return element('li', {className: 'card'},
      element('span', {className: `label ${task.label}`}, task.label),
      element('h3', {}, task.title),
      element('footer', {}, avatar(task.assignee), element('span', {className: 'name'}, task.assignee.split(' ')[0]), ...moves));
  }

  function column([stage, heading], place) {
    const {rows} = columns[place].getSnapshot();
    return element('section', {className: `column ${stage}`, ariaLabel: heading},
      element('h2', {}, heading, element('span', {className: 'count'}, rows.length)),
      element('ul', {}, ...rows.map(task => card(task, place))));
  }

  function colleague(person) {
    const verb = person.is_member ? 'Revoke' : 'Restore';
    const toggle = () => write('/api/membership', {login: person.login, is_member: !person.is_member});
    return element('li', {className: person.is_member ? '' : 'revoked'}, avatar(person.name),
      element('span', {className: 'name'}, person.name, element('small', {}, person.is_member ? `${person.open_tasks} open` : 'no access')),
      person.login === login ? '' : element('button', {ariaLabel: `${verb} ${person.name}`, onclick: toggle}, verb));
  }

  /** The client calls this once all queries have the rows of an epoch. So a card is never in two columns. */
  function render() {
    const snapshots = queries.map(query => query.getSnapshot());
    const behind = snapshots.find(snapshot => snapshot.status !== 'live');
    const status = behind ? {loading: 'Connecting', stale: 'Reconnecting', failed: 'Failed'}[behind.status] : unseenWrites ? 'Saving' : 'Live';
    Object.assign(byID('status'), {textContent: status, className: status.toLowerCase()});

    const [person] = me.getSnapshot().rows;
    const tenant = capitalised(person ? person.tenant : '');
    const isRevoked = Boolean(person) && !person.is_member;
    const failed = snapshots.find(snapshot => snapshot.status === 'failed');
    const problem = failed ? failed.error.message : isRevoked ? `You are no longer a member of ${tenant}.` : refusal;
    Object.assign(byID('problem'), {textContent: problem, hidden: !problem});
    byID('tenant').textContent = tenant;
    byID('logo').textContent = tenant.charAt(0);
    byID('add').inert = isRevoked;

    const [{done, total} = {done: 0, total: 0}] = progress.getSnapshot().rows;
    byID('done').textContent = `${done} of ${total} done`;
    Object.assign(byID('progress'), {max: total || 1, value: done});
    byID('columns').replaceChildren(...STAGES.map(column));
    byID('team').replaceChildren(...colleagues.getSnapshot().rows.map(colleague));
  }

  byID('account').append(...site.people.map(person =>
    element('option', {value: person.login, selected: person.login === login}, `${person.name} · ${capitalised(person.tenant)}`)));
  byID('account').onchange = event => location.assign(`?as=${encodeURIComponent(event.target.value)}`);
  byID('add').onsubmit = event => {
    event.preventDefault();
    write('/api/add', {title: new FormData(event.target).get('title')});
    event.target.reset();
  };
  for (const query of queries) query.subscribe(render);
  render();
}

fetch('/api/site').then(answer => answer.json()).then(start);
