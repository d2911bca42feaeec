// Starts the console: logs in if the node asks for it, and shows the page that the address names.

import {Refusal, get, link} from './core/api.js';
import {loadSession} from './core/catalog.js';
import {h, put} from './core/dom.js';
import {acceptDrops} from './core/dropping.js';
import {followTheme} from './core/theme.js';
import {askForLogIn, returnFromProvider} from './ui/login.js';
import {problem} from './ui/parts.js';
import {showShell} from './ui/shell.js';

/** @type {import('./ui/shell.js').Entry[]} */
const pages = [
  {path: 'pipeline', title: 'Pipeline', icon: 'pipeline', key: 'p', group: '', load: () => import('./pages/pipeline.js')},
  {path: 'relations', title: 'Relations', icon: 'list', key: 'r', group: '', load: () => import('./pages/relations.js')},
  {path: 'sql', title: 'SQL editor', icon: 'sql', key: 'e', group: 'Build', load: () => import('./pages/sql.js')},
  {path: 'new', title: 'New source', icon: 'plus', key: 'a', group: 'Build', load: () => import('./pages/source.js')},
  {path: 'releases', title: 'Releases', icon: 'release', key: 'l', group: 'Build', load: () => import('./pages/releases.js')},
  {path: 'history', title: 'History', icon: 'list', key: 'h', group: 'Build', load: () => import('./pages/history.js')},
  {path: 'quality', title: 'Quality and alerts', icon: 'expectation', key: 'q', group: 'Watch', load: () => import('./pages/quality.js')},
  {path: 'dead', title: 'Dead letters', icon: 'letter', key: 'd', group: 'Watch', load: () => import('./pages/dead.js')},
  {path: 'connectors', title: 'Connectors', icon: 'plug', key: 'c', group: 'Operate', load: () => import('./pages/connectors.js')},
  {path: 'nodes', title: 'Nodes', icon: 'node', key: 'n', group: 'Operate', load: () => import('./pages/nodes.js')},
  {path: 'snapshots', title: 'Snapshots and backups', icon: 'archive', key: 's', group: 'Operate',
    load: () => import('./pages/snapshots.js')},
  {path: 'access', title: 'Users and grants', icon: 'user', key: 'u', group: 'Operate', load: () => import('./pages/access.js')},
];

async function run() {
  let reason = await returnFromProvider();
  for (;;) {
    const life = new AbortController();
    try {
      if (reason || (!sessionStorage.getItem('token') && (await get('console/door.json')).asksForLogIn)) await askForLogIn(reason);
      await loadSession();
      showShell(pages, life.signal);
      acceptDrops(life.signal);
      await new Promise(resolve => link.addEventListener('expired', resolve, {once: true}));
    } catch (error) {
      if (!(error instanceof Refusal && error.status === 401)) {
        // The node may be starting.
        put(document.body, h('main', 'login', h('div', 'card', h('h1', '', 'Waiting for the node'), problem(error))));
        await new Promise(resolve => setTimeout(resolve, 2000));
        reason = '';
        continue;
      }
    }
    life.abort();
    reason = sessionStorage.getItem('token') ? 'Your log-in has ended.' : 'This node now asks for a log-in.';
  }
}

followTheme();
run();
