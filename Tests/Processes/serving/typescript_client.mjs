// Drives the TypeScript client as a page would: node typescript_client.mjs SCENARIO. test_typescript_client.py sets it up.
import assert from 'node:assert/strict';
import {createHmac} from 'node:crypto';
import {createInterface} from 'node:readline';

const {Client} = await import(process.env.CLIENT);
const url = process.env.NODE_URL;

let sockets = 0;
if (url) {
  globalThis.WebSocket = class extends WebSocket {
    constructor(address) {
      assert.equal(address, `${url.replace('http', 'ws')}/live`);
      super(address);
      sockets++;
    }
  };
}

function token(claims = {}, seconds = 3600) {
  const parts = [{alg: 'HS256'}, {sub: 'ada', role: 'web', tenant: 'acme', exp: Date.now() / 1000 + seconds, ...claims}];
  const signed = parts.map(part => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${createHmac('sha256', process.env.DATAPRISM_SECRET_APP).update(signed).digest('base64url')}`;
}

const input = createInterface(process.stdin);
const answers = input[Symbol.asyncIterator]();

/** Has the test do something with the node. */
async function ask(action, argument) {
  console.log(JSON.stringify([action, argument]));
  return JSON.parse((await answers.next()).value);
}

/** The first snapshot that passes the test. */
function until(query, test) {
  return new Promise(resolve => {
    const look = () => test(query.getSnapshot()) && resolve(query.getSnapshot());
    query.subscribe(look);
    look();
  });
}

const hasStatus = status => snapshot => snapshot.status === status;
const ids = query => query.getSnapshot().rows.map(row => row.id);

const scenarios = {
  async rows() {
    const client = new Client({url, token});
    const [ranked, ranks, total] = [client.query('ranked', {least_rank: 0}), client.query('ranks'), client.query('total')];
    assert.equal(client.query('ranked', {least_rank: 0}), ranked);
    assert.deepEqual([ranked.getSnapshot(), sockets], [{rows: [], status: 'loading', error: undefined}, 0]);
    for (const query of [ranked, ranks, total]) await until(query, hasStatus('live'));
    ranked.subscribe(() => assert.deepEqual([ids(ranked).length, ranks.getSnapshot().rows.length], Array(2).fill(total.getSnapshot().rows[0].tasks)));

    const [before, counted] = [ranked.getSnapshot(), total.getSnapshot()];
    await ask('sql', 'UPDATE tasks SET rank = 5 WHERE id = 1');
    await until(ranked, ({rows}) => rows[0].id === 1);
    assert.deepEqual([before.rows.map(row => row.id), ids(ranked)], [[2, 4, 1], [1, 2, 4]]);
    assert.equal(ranked.getSnapshot().rows[1], before.rows[0]);
    assert.equal(total.getSnapshot(), counted);

    for (let turn = 0; turn < 12; turn++) {
      const rows = [1, 2, 3].map(step => ({id: (turn * 5 + step * 3) % 11, tenant: (turn + step) % 4 ? 'acme' : 'bolt', title: `"${turn}`, rank: (turn * step) % 3}));
      await client.waitFor(await ask('push', rows));
      assert.deepEqual(ranked.getSnapshot().rows, await ask('sql', "SELECT id, title FROM tasks WHERE tenant = 'acme' ORDER BY rank, id"));
      assert.deepEqual([...ranks.getSnapshot().rows].sort((one, other) => one.rank - other.rank), await ask('sql', "SELECT rank FROM tasks WHERE tenant = 'acme' ORDER BY 1"));
    }

    await ask('sql', "INSERT INTO tasks VALUES (9007199254740993, 'acme', 'a 12345678901234567890', 99), (9007199254740991, 'acme', '', 98)");
    const {rows} = await until(client.query('ranked', [98n]), snapshot => snapshot.rows.length === 2);
    assert.deepEqual(rows, [{id: 9007199254740991, title: ''}, {id: '9007199254740993', title: 'a 12345678901234567890'}]);

    assert.equal((await until(client.query('pay'), hasStatus('failed'))).error.status, 404);
    await assert.rejects(client.waitFor('no position'), {status: 400});
    assert.deepEqual([ranked.getSnapshot().status, sockets], ['live', 1]);
    client.close();
  },

  async texts() {
    await ask('sql', `CREATE FUNCTION echo(a float8, b float4[], c bytea) RETURNS TABLE (shown text) LANGUAGE sql AS $$SELECT concat_ws(' ', a, b, length(c), c)$$;
      CREATE FUNCTION top(most int) RETURNS TABLE (id bigint) LANGUAGE sql AS 'SELECT id FROM tasks ORDER BY id LIMIT most';
      GRANT EXECUTE ON FUNCTION echo, top TO web`);
    const client = new Client({url, token});
    const answer = (...call) => until(client.query(...call), ({status}) => status !== 'loading');
    assert.deepEqual((await answer('echo', [NaN, [Infinity, -Infinity], Uint8Array.of(0, 255)])).rows, [{shown: 'NaN {Infinity,-Infinity} 2 \\x00ff'}]);
    assert.equal((await answer('top', {most: NaN})).status, 'failed');
    client.close();
  },

  async tokens() {
    let [fetched, tenant, isSignedOut] = [0, 'acme', false];
    const fetchToken = async () => {
      // A failed try is repeated.
      if (++fetched === 2 || isSignedOut) throw new Error('signed out');
      return token({tenant}, 4);
    };
    const client = new Client({url, token: fetchToken});
    const ranked = client.query('ranked');
    await until(ranked, hasStatus('live'));
    tenant = 'bolt';
    await until(ranked, ({rows}) => rows.length === 1 && rows[0].id === 3);
    assert.ok(fetched >= 3);

    isSignedOut = true;
    const ended = await until(ranked, hasStatus('failed'));
    assert.deepEqual([ended.rows, ended.error.status], [[], 401]);
    [tenant, isSignedOut] = ['acme', false];
    await client.renewToken();
    await until(ranked, hasStatus('live'));
    assert.deepEqual(ids(ranked), [2, 4, 1]);
    client.close();
  },

  async users() {
    let claims = {};
    const client = new Client({url, token: () => token(claims)});
    const ranked = client.query('ranked');
    await until(ranked, hasStatus('live'));
    const seen = [];
    ranked.subscribe(() => seen.push([ranked.getSnapshot().status, ids(ranked)]));
    claims = {sub: 'bob', tenant: 'bolt'};
    await client.renewToken();
    await client.waitFor();
    assert.deepEqual([seen.slice(-2), sockets], [[['loading', []], ['live', [3]]], 1]);
    client.close();
  },

  async expiry() {
    let isSignedOut = false;
    const fetchToken = () => {
      if (isSignedOut) throw new Error('signed out');
      return token({}, 4);
    };
    const client = new Client({url, token: fetchToken});
    const ranked = client.query('ranked');
    await until(ranked, hasStatus('live'));
    await ask('kill');
    isSignedOut = true;
    const ended = await until(ranked, hasStatus('failed'));
    assert.deepEqual([ended.rows, ended.error.status], [[], 401]);
    await ask('start', 'DELETE FROM tasks WHERE id = 4');
    isSignedOut = false;
    await client.renewToken();
    await until(ranked, hasStatus('live'));
    assert.deepEqual(ids(ranked), [2, 1]);
    client.close();
  },

  async restart() {
    const client = new Client({url, token});
    const ranked = client.query('ranked');
    await until(ranked, hasStatus('live'));
    await ask('kill');
    await until(ranked, hasStatus('stale'));
    assert.deepEqual(ids(ranked), [2, 4, 1]);
    ranked.subscribe(() => assert.ok(ids(ranked).length >= 2));
    await ask('start', 'DELETE FROM tasks WHERE id = 4');
    await until(ranked, ({rows, status}) => status === 'live' && rows.length === 2);
    assert.deepEqual(ids(ranked), [2, 1]);
    assert.ok(sockets < 30);
  },

  /** The process ends only if the client closes its connection by itself. */
  async idle() {
    const total = new Client({url, token: token()}).query('total');
    await new Promise(resolve => {
      const leave = total.subscribe(() => resolve(leave()));
    });
    assert.deepEqual(total.getSnapshot().rows, [{tasks: 3}]);
  },
};

/** Replaces the WebSocket and the timers, so that a scenario plays the node and moves the time. */
function play() {
  const timers = new Set();
  let now = 0;
  globalThis.setTimeout = (call, pause = 0) => {
    const timer = {call, at: now + pause};
    timers.add(timer);
    return timer;
  };
  globalThis.clearTimeout = timer => timers.delete(timer);
  // Each pause between two tries has its full length.
  Math.random = () => 1;

  const node = {
    socket: undefined,
    /** Returns the client's messages since the last call. */
    take: () => node.socket.sent.splice(0),
    send: message => node.socket.onmessage({data: JSON.stringify(message)}),
    change: (updates, errors) => node.send({type: 'changes', epoch: 1, updates, errors}),
    async pass(milliseconds) {
      const end = now + milliseconds;
      for (;;) {
        await new Promise(setImmediate);
        const [next] = [...timers].filter(timer => timer.at <= end).sort((one, other) => one.at - other.at);
        now = next?.at ?? end;
        if (!next) return;
        timers.delete(next);
        next.call();
      }
    },
    /** Logs in the client's next connection, and returns the messages that follow. */
    async accept() {
      await node.pass(0);
      while (node.socket.isClosed) await node.pass(250);
      node.send({type: 'ready', user: 'ada', expires_in: null});
      return node.take();
    },
  };
  globalThis.WebSocket = class {
    sent = [];
    isClosed = false;

    constructor() {
      node.socket = this;
    }

    send(text) {
      assert.ok(Buffer.byteLength(text) <= 65536, 'the message is too large for the node');
      this.sent.push(JSON.parse(text));
    }

    close() {
      this.isClosed = true;
    }
  };
  return [node, new Client({url: 'http://node.invalid'})];
}

const update = (id, resumption, ...keys) => ({id, token: resumption, reset: true, rows: keys.map(key => ({id: key})), diffs: keys.map(() => 1)});
const statusOf = query => query.getSnapshot().status;

function listened(query) {
  query.subscribe(() => {});
  return query;
}

/** Returns an object whose `outcome` becomes 'resolved' or the error. */
function watched(promise) {
  const watch = {outcome: undefined};
  promise.then(() => (watch.outcome = 'resolved'), error => (watch.outcome = error));
  return watch;
}

/** These scenarios need no node. */
const played = {
  async arguments(node, client) {
    const good = listened(client.query('good', {text: '\\u0000 \\ud800 😀'}));
    const early = listened(client.query('early', {text: 'a\0'}));
    const [{id}, ...others] = await node.accept();
    assert.deepEqual([others, statusOf(early)], [[], 'failed']);
    node.change([update(id, 't1', 1)]);

    const cases = [
      [client.query('search', {fine: 1, text: 'b\0'}), 400, /argument "text" has the character \\u0000/],
      [client.query('search', {text: '😀'.slice(0, 1)}), 400, /argument "text" has a lone surrogate/],
      [client.sql('SELECT $1, $2', [1, {list: [{'\udc00': 1}]}]), 400, /argument \$2 has a lone surrogate/],
      [client.query('search', {'\0': 1}), 400, /argument "\\u0000" has the character/],
      [client.query(undefined), 400, /name or the SQL of a query must be a string/],
      [client.query('search', {}, {waitFor: 7}), 400, /position to wait for must be a string/],
      [client.sql('SELECT \0'), 400, /field sql has the character/],
      [client.query('search', [JSON.parse('['.repeat(511) + ']'.repeat(511))]), 400, /argument \$1 is nested too deeply/],
      [client.query('search', {fine: 1, text: 'é'.repeat(33_000)}), 413, /argument "text" is too large.*65536 bytes/],
    ];
    for (const [query, status, message] of cases) {
      let seen;
      query.subscribe(() => (seen = query.getSnapshot()));
      await node.pass(0);
      assert.deepEqual([seen?.status, seen?.error.status], ['failed', status]);
      assert.match(seen.error.message, message);
    }
    const wait = watched(client.waitFor('\0'));
    await node.pass(20_000);
    assert.match(wait.outcome.message, /field wait_for has the character/);
    assert.deepEqual([node.take(), statusOf(good), ids(good)], [[], 'live', [1]]);
  },

  async values(node, client) {
    const sent = [NaN, [-Infinity], Uint8Array.of(0, 255), Buffer.from('a'), new Date(0), null, {absent: undefined}];
    listened(client.query('good', sent));
    const nulls = listened(client.query('search', [null]));
    assert.deepEqual((await node.accept())[0].arguments, ['NaN', ['-Infinity'], '\\x00ff', '\\x61', '1970-01-01T00:00:00.000Z', null, {}]);

    const circle = {};
    circle.left = circle.right = circle;
    const cases = [
      [[undefined], /argument \$1 has the value undefined/],
      [{list: Array(1)}, /argument "list" has the value undefined/],
      [{fine: 1, tags: new Set([1])}, /argument "tags" has a value of the type Set/],
      [[1, {inner: new Map()}], /argument \$2 has a value of the type Map/],
      [[new Float32Array(1)], /argument \$1 has a value of the type Float32Array/],
      [{call: () => 1}, /argument "call" has a value of the type Function/],
      [[new Date(NaN)], /argument \$1 has an invalid Date/],
      [[circle], /argument \$1 is nested too deeply/],
      [new Map([['text', 'a']]), /arguments must be an object or an array/],
    ];
    for (const [values, message] of cases) {
      const query = listened(client.query('search', values));
      assert.equal(client.query('search', values), query);
      assert.equal(statusOf(query), 'failed');
      assert.match(query.getSnapshot().error.message, message);
    }
    assert.deepEqual([node.take(), statusOf(nulls)], [[], 'loading']);
  },

  async positions(node, client) {
    const waits = [null, '', ' ', 0].map(position => watched(client.waitFor(position)));
    await node.pass(0);
    for (const {outcome} of waits) assert.match(String(outcome), /position to wait for must be a string that is not empty/);
    assert.equal(node.socket, undefined);
  },

  /** What is no token is never sent, and the rows stay. */
  async pages(node) {
    let fetched = '';
    const client = new Client({url: 'http://node.invalid', token: async () => fetched});
    const query = listened(client.query('ranked'));
    await node.pass(0);
    assert.deepEqual([node.socket, statusOf(query)], [undefined, 'loading']);
    assert.match(query.getSnapshot().error.message, /no token/);
    fetched = 'a.b.c\n';
    await node.pass(250);
    node.socket.onopen();
    node.send({type: 'ready', user: 'ada', expires_in: 100});
    const [login, {id}] = node.take();
    assert.equal(login.token, 'a.b.c');
    node.change([update(id, 't1', 1)]);

    for (fetched of ['<html></html>', 'Bad Gateway', '{"error":1}', '', undefined, {}]) await assert.rejects(client.renewToken(), /no token/);
    await node.pass(40_000);
    node.send({type: 'heartbeat'});
    await node.pass(25_000);
    assert.deepEqual([node.take(), statusOf(query), ids(query)], [[], 'live', [1]]);
  },

  async unreachable(node, client) {
    const query = client.query('ranked');
    const seen = [];
    query.subscribe(() => seen.push(query.getSnapshot()));
    for (const pause of [0, 250, 500]) {
      await node.pass(pause);
      node.socket.onerror();
    }
    assert.deepEqual(seen.map(snapshot => snapshot.status), ['loading']);
    assert.match(seen[0].error.message, /ws:\/\/node\.invalid\/live.*--allow-origin.*scheme/);
    node.change([update((await node.accept())[0].id, 't1', 1)]);

    // Once a node has answered, these are not the causes.
    node.socket.onclose();
    await node.pass(250);
    node.socket.onerror();
    assert.deepEqual(query.getSnapshot(), {rows: [{id: 1}], status: 'stale', error: undefined});
  },

  /** A query that leaves no room for its token loads all its rows again. */
  async largest(node, client) {
    const rest = JSON.stringify({type: 'subscribe', id: 1, name: 'search', arguments: ['']}).length;
    const query = listened(client.query('search', ['x'.repeat(65536 - rest)]));
    node.change([update((await node.accept())[0].id, 't1', 1)]);
    node.socket.onclose();
    const [again] = await node.accept();
    assert.deepEqual([again.after, ids(query)], [undefined, [1]]);
    node.change([{...update(again.id, 't2', 2), reset: false}]);
    assert.deepEqual(ids(query), [2]);
  },

  async waits(node, client) {
    const query = listened(client.query('ranked'));
    const [{id}] = await node.accept();
    node.change([update(id, 't1', 1)]);
    const before = watched(client.waitFor('0/1'));
    node.change([], [{id, status: 503, code: '57P03', message: 'not now'}]);
    const during = watched(client.waitFor('0/2'));
    const [first, second] = node.take();
    node.send({type: 'reached', id: first.id});
    await node.pass(249);
    assert.deepEqual([before.outcome, node.take()], [undefined, []]);

    // The second answer comes when the query is subscribed again, but does not cover it.
    await node.pass(1);
    node.send({type: 'reached', id: second.id});
    const [again, ...asked] = node.take();
    await node.pass(0);
    assert.deepEqual([during.outcome, again.type, asked.map(wait => wait.wait_for)], [undefined, 'subscribe', ['0/1', '0/2']]);
    node.change([update(again.id, 't2', 2)]);
    for (const wait of asked) node.send({type: 'reached', id: wait.id});
    await node.pass(0);
    assert.deepEqual([before.outcome, during.outcome, ids(query)], ['resolved', 'resolved', [2]]);
  },

  async overdue(node, client) {
    const leave = client.query('ranked').subscribe(() => {});
    const wait = watched(client.waitFor());
    const answer = messages => {
      for (const {type, id} of messages) {
        if (type === 'subscribe') node.send({type: 'error', id, status: 503, code: '57P03', message: 'not now'});
        if (type === 'wait') node.send({type: 'reached', id});
      }
    };
    const refuseFor = async seconds => {
      for (let step = 0; step < seconds * 4; step++) {
        await node.pass(250);
        answer(node.take());
      }
      await node.pass(0);
    };
    answer(await node.accept());
    await refuseFor(29);
    assert.equal(wait.outcome, undefined);
    await refuseFor(1);
    assert.deepEqual([wait.outcome.status, wait.outcome.code], [504, '57014']);

    // A query that has ended holds no wait.
    const next = watched(client.waitFor());
    leave();
    await refuseFor(1);
    assert.equal(next.outcome, 'resolved');
  },

  async together(node, client) {
    const lists = [client.query('todo'), client.query('done')];
    const shown = () => lists.map(ids);
    const seen = new Set();
    for (const list of lists) list.subscribe(() => seen.add(JSON.stringify(shown())));
    const reconnect = async () => {
      node.socket.onclose();
      return (await node.accept()).map(message => message.id);
    };
    let [todo, done] = (await node.accept()).map(message => message.id);
    node.change([update(todo, 'a1', 1), update(done, 'b1')]);

    // What a lost connection has brought is not shown, so the queries resume behind the rows that are.
    [todo, done] = await reconnect();
    node.change([update(done, 'b2', 1)]);
    node.socket.onclose();
    const resumed = await node.accept();
    assert.deepEqual(resumed.map(message => message.after), ['a1', 'b1']);
    [todo, done] = resumed.map(message => message.id);
    listened(client.query('never answered'));
    node.change([update(done, 'b2', 1)]);
    await node.pass(900);
    assert.deepEqual([shown(), lists.map(statusOf)], [[[1], []], ['stale', 'stale']]);
    node.change([update(todo, 'a2')]);
    assert.deepEqual([[...seen], lists.map(statusOf)], [['[[1],[]]', '[[],[1]]'], ['live', 'live']]);

    [todo, done] = await reconnect();
    node.change([update(done, 'b3', 2)]);
    await node.pass(1000);
    assert.deepEqual([shown(), lists.map(statusOf)], [[[], [2]], ['stale', 'live']]);

    [todo, done] = await reconnect();
    node.change([update(done, 'b4', 3)]);
    node.send({type: 'error', id: todo, status: 404, code: 'not_found', message: 'gone'});
    assert.deepEqual([shown(), lists.map(statusOf)], [[[], [3]], ['failed', 'live']]);
  },

  async slow(node, client) {
    const [, large] = [listened(client.query('small')), listened(client.query('large'))];
    const isDroppedAfter = async seconds => {
      const {socket} = node;
      await node.pass(seconds * 1000 - 1);
      assert.ok(!socket.isClosed, `dropped before ${seconds} seconds`);
      await node.pass(1);
      assert.ok(socket.isClosed, `not dropped after ${seconds} seconds`);
    };
    // A connection that never opens says nothing about the link's speed.
    await node.pass(0);
    await isDroppedAfter(45);
    // The small messages before the large one must not shorten the limit again.
    for (const seconds of [45, 90, 180]) {
      node.change([update((await node.accept())[0].id, 'a1', 1)]);
      node.send({type: 'heartbeat'});
      await isDroppedAfter(seconds);
    }
    const [first, second] = await node.accept();
    node.change([update(first.id, 'a1', 1)]);
    await node.pass(300_000);
    node.change([update(second.id, 'b1', 2)]);
    assert.deepEqual(ids(large), [2]);
    await isDroppedAfter(45);
  },

  async behind(node, client) {
    const [query, other] = [listened(client.query('ranked')), listened(client.query('total'))];
    let [{id}, {id: otherID}] = await node.accept();
    node.change([update(id, 't1', 1), update(otherID, 'u1', 9)]);
    node.change([{id, token: 't2'}]);
    for (const pause of [250, 500, 1000]) {
      node.change([], [{id, status: 429, code: '54000', message: 'the subscriber is too slow'}]);
      await node.pass(pause - 1);
      assert.deepEqual([node.take(), statusOf(query), ids(query), statusOf(other)], [[], 'stale', [1], 'live']);
      await node.pass(1);
      const [again] = node.take();
      assert.deepEqual([again.name, again.after], ['ranked', 't2']);
      id = again.id;
    }
    node.change([{...update(id, 't3', 2), reset: false}]);
    assert.deepEqual(query.getSnapshot(), {rows: [{id: 1}, {id: 2}], status: 'live', error: undefined});
  },
};

await (scenarios[process.argv[2]] ?? (() => played[process.argv[2]](...play())))();
input.close();
if (process.argv[2] === 'idle') process.stdin.destroy();
else process.exit(0);
