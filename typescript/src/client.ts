import {Connection} from './connection.js';
import type {TokenSource} from './connection.js';
import {DataprismError, invalid, refusalOf, refusalOfArguments, stringify} from './protocol.js';
import type {Changes, ErrorFields, Message} from './protocol.js';
import {Query} from './query.js';
import type {LiveQuery} from './query.js';

export interface ClientOptions {
  /** The address of a node or of its load balancer, such as `https://data.example.com`. */
  url: string;
  /** A token, or a function that gets one. The function is called for each connection, and before the token expires. */
  token?: TokenSource;
}

export interface QueryOptions {
  /** A position that the first rows must cover. See {@link Client.waitFor}. */
  waitFor?: string;
}

interface Wait {
  position: string | undefined;
  /** Whether a query was without its subscription since the node was asked, so that the answer does not cover it. */
  missesQuery?: boolean;
  /** Whether such an answer has come, so that the node must be asked again. */
  isHeld?: boolean;
  limit?: ReturnType<typeof setTimeout>;
  resolve(): void;
  reject(error: Error): void;
}

/** A wait fails so long after it was first held for a query. The node's default for its own limit is the same. */
const HELD_WAIT_MS = 30_000;
/** After a new connection, messages are held back so long at most for queries that have not resumed yet. */
const RESUMPTION_MS = 1000;

/** Keeps live queries current over one WebSocket. It is connected only while a query has listeners. */
export class Client {
  /** The epoch of the last changes. All queries that are live show the rows of this epoch. */
  epoch: number | undefined;
  /** The positions of the sources that this epoch covers. The node tells them only to those who may read all rows. */
  position: string | undefined;

  private readonly connection: Connection;
  /** By their requests. Equal calls get the same object, for as long as anybody holds it. */
  private readonly known = new Map<string, WeakRef<Query>>();
  private readonly released = new FinalizationRegistry<string>(key => {
    if (!this.known.get(key)?.deref()) this.known.delete(key);
  });
  private readonly used = new Set<Query>();
  /** The subscriptions of the present connection, and all waits, by their ids. */
  private readonly subscribed = new Map<number, Query>();
  private readonly waits = new Map<number, Wait>();
  /** The ids of the stale queries that a new connection has not answered yet. The messages in `held` wait for them. */
  private readonly resuming = new Set<number>();
  private held: Message[] = [];
  private heldLimit: ReturnType<typeof setTimeout> | undefined;
  private lastID = 0;
  private user: string | undefined;
  private closure: Error | undefined;

  constructor(options: ClientOptions) {
    if (!/^(http|ws)s?:\/\/[^?#]+$/.test(options.url)) throw new TypeError('url must be the address of a node, such as https://data.example.com');
    this.connection = new Connection(options.url.replace(/^http/, 'ws').replace(/\/*$/, '/live'), options.token, {
      onReady: (user, isNew) => this.onReady(user, isNew),
      onMessage: message => this.onMessage(message),
      onLost: error => this.onLost(error),
    });
  }

  /** A named query, with its arguments by name or in order. It can be called in each render: equal calls return the same object. */
  query<Row = Record<string, unknown>>(name: string, values: object = {}, options: QueryOptions = {}): LiveQuery<Row> {
    return this.find({name, arguments: values, wait_for: options.waitFor}) as LiveQuery<Row>;
  }

  /** A SELECT with the values of `$1`, `$2` and so on, for a role that may send SQL. */
  sql<Row = Record<string, unknown>>(text: string, values: readonly unknown[] = [], options: QueryOptions = {}): LiveQuery<Row> {
    return this.find({sql: text, arguments: values, wait_for: options.waitFor}) as LiveQuery<Row>;
  }

  /**
   * Resolves once the queries that have listeners show a write. It fails if a query that is tried again holds it for 30 seconds.
   * @param position a PostgreSQL LSN, a MySQL GTID, a Kafka offset or the token of a push. Without one, it waits for all
   * that the sources' databases have committed by now.
   */
  waitFor(position?: string): Promise<void> {
    if (position !== undefined && (typeof position !== 'string' || position.trim() === '')) {
      return Promise.reject(invalid('the position to wait for must be a string that is not empty; call waitFor() without one to wait for all writes'));
    }
    const refusal = this.closure ?? refusalOf({type: 'wait', id: Number.MAX_SAFE_INTEGER, wait_for: position});
    if (refusal) return Promise.reject(refusal);
    return new Promise((resolve, reject) => {
      const id = ++this.lastID;
      const wait = {position, resolve, reject};
      this.waits.set(id, wait);
      if (this.connection.isReady) this.ask(id, wait);
      this.connectIfNeeded();
    });
  }

  /** Asks for a new token now, such as after the user's roles have changed. The rows follow the new token. */
  renewToken(): Promise<void> {
    return this.connection.renew();
  }

  /** Ends all queries and waits, and drops their rows. */
  close(): void {
    this.closure = new Error('the client is closed');
    this.connection.stop();
    this.onLost(this.closure);
  }

  private find(request: Record<string, unknown>): LiveQuery<unknown> {
    const refusal = refusalOfArguments(request.arguments ?? {});
    const key = stringify(refusal ? {...request, arguments: undefined, refusal: refusal.message} : request);
    let query = this.known.get(key)?.deref();
    if (!query) {
      // The copy keeps the arguments as they are now.
      query = new Query(refusal ?? (JSON.parse(key) as object), (own, isUsed) => (isUsed ? this.use(own) : this.release(own)));
      this.known.set(key, new WeakRef(query));
      this.released.register(query, key);
    }
    return query;
  }

  private use(query: Query): void {
    if (this.used.has(query)) return;
    if (this.closure) return query.clear(this.closure);
    this.used.add(query);
    if (this.connection.isReady) this.subscribe(query);
    this.connectIfNeeded();
  }

  private release(query: Query): void {
    if (!this.used.delete(query)) return;
    const wasAwaited = query.id !== undefined && this.resuming.delete(query.id);
    this.unsubscribe(query);
    if (wasAwaited && this.resuming.size === 0) this.publish();
    this.askAgain();
    this.connectIfNeeded();
  }

  /** Ends the query's subscription, and drops its rows. */
  private unsubscribe(query: Query): void {
    if (query.id !== undefined) this.connection.send({type: 'unsubscribe', id: query.id});
    this.detach(query);
    query.clear();
  }

  private connectIfNeeded(): void {
    if (this.used.size + this.waits.size > 0 && !this.closure) this.connection.start();
    else this.connection.stop();
  }

  /** Each subscription has a new id, so that no late update of an earlier one can be mistaken for its own. */
  private subscribe(query: Query): void {
    this.detach(query);
    const message = {type: 'subscribe', id: ++this.lastID, ...query.request};
    const refusal = query.request instanceof DataprismError ? query.request : refusalOf(message);
    if (refusal) {
      query.clear(refusal);
      // A listener is never called from within its own call of subscribe.
      return queueMicrotask(() => this.announce());
    }
    // If the message has no room for the token, all rows come again.
    if (query.token !== undefined && refusalOf({...message, after: query.token})) query.token = undefined;
    query.id = message.id;
    this.subscribed.set(query.id, query);
    this.connection.send({...message, after: query.token});
  }

  private detach(query: Query): void {
    if (query.id !== undefined) this.subscribed.delete(query.id);
    query.id = undefined;
    clearTimeout(query.retry);
    query.retry = undefined;
  }

  private onReady(user: string, isNew: boolean): void {
    // The messages that came before a renewal belong to the former log-in.
    this.applyHeld();
    const isOtherUser = user !== this.user;
    this.user = user;
    if (isOtherUser) {
      this.position = undefined;
      // A wait covers only the subscriptions before it, so it begins again too.
      for (const [id, wait] of [...this.waits]) {
        if (!isNew) this.connection.send({type: 'unsubscribe', id});
        this.waits.delete(id);
        this.waits.set(++this.lastID, wait);
      }
      for (const query of this.used) this.unsubscribe(query);
    }
    for (const query of this.used) if (query.id === undefined) this.subscribe(query);
    if (isNew) for (const [id, query] of this.subscribed) if (query.getSnapshot().status === 'stale') this.resuming.add(id);
    if (isNew || isOtherUser) for (const [id, wait] of this.waits) this.ask(id, wait);
    this.askAgain();
    this.announce();
  }

  /** Queries resume one by one. They are shown together, because a row that has moved would else be in two of them. */
  private onMessage(message: Message): void {
    if (message.type === 'heartbeat') return;
    if (message.type === 'changes') for (const {id} of [...message.updates, ...(message.errors ?? [])]) this.resuming.delete(id);
    if (message.type === 'error' && message.id !== undefined) this.resuming.delete(message.id);
    this.held.push(message);
    if (this.resuming.size === 0) this.publish();
    else this.heldLimit ??= setTimeout(() => this.publish(), RESUMPTION_MS);
  }

  private publish(): void {
    this.applyHeld();
    if ([...this.used].every(query => ['live', 'failed'].includes(query.getSnapshot().status))) this.connection.resetSilence();
    this.announce();
  }

  private applyHeld(): void {
    for (const message of this.takeHeld()) {
      if (message.type === 'changes') this.apply(message);
      if (message.type === 'error' && message.id !== undefined) this.fail(message.id, message);
      if (message.type === 'reached') this.reach(message.id);
    }
  }

  private takeHeld(): Message[] {
    clearTimeout(this.heldLimit);
    this.heldLimit = undefined;
    this.resuming.clear();
    return this.held.splice(0);
  }

  private apply(changes: Changes): void {
    this.epoch = changes.epoch;
    this.position = changes.position ?? this.position;
    for (const update of changes.updates) this.subscribed.get(update.id)?.apply(update);
    for (const error of changes.errors ?? []) this.fail(error.id, error);
  }

  private fail(id: number, fields: ErrorFields): void {
    const error = new DataprismError(fields);
    const query = this.subscribed.get(id);
    if (!query) return this.endWait(id)?.reject(error);
    this.detach(query);
    if (!error.isTemporary) return query.clear(error);
    query.interrupt(error);
    for (const wait of this.waits.values()) wait.missesQuery = true;
    query.retry = setTimeout(() => {
      this.subscribe(query);
      this.askAgain();
    }, query.backOff.next());
  }

  private get isRetrying(): boolean {
    return [...this.used].some(query => query.retry !== undefined);
  }

  private ask(id: number, wait: Wait): void {
    wait.missesQuery = this.isRetrying;
    wait.isHeld = false;
    this.connection.send({type: 'wait', id, wait_for: wait.position});
  }

  /** Sends the held waits once all queries are subscribed. The node then waits for their first updates too. */
  private askAgain(): void {
    if (!this.connection.isReady || this.isRetrying) return;
    for (const [id, wait] of this.waits) if (wait.isHeld) this.ask(id, wait);
  }

  private reach(id: number): void {
    const wait = this.waits.get(id);
    if (!wait?.missesQuery) return this.endWait(id)?.resolve();
    wait.isHeld = true;
    wait.limit ??= setTimeout(() => this.giveUp(wait), HELD_WAIT_MS);
    this.askAgain();
  }

  private giveUp(wait: Wait): void {
    const message = `a query was interrupted, and did not show the write within ${HELD_WAIT_MS / 1000} seconds`;
    // The wait has another id if the user has changed meanwhile.
    for (const [id, other] of this.waits) {
      if (other !== wait) continue;
      if (this.connection.isReady && !wait.isHeld) this.connection.send({type: 'unsubscribe', id});
      this.endWait(id)?.reject(new DataprismError({status: 504, code: '57014', message}));
    }
  }

  private endWait(id: number): Wait | undefined {
    const wait = this.waits.get(id);
    clearTimeout(wait?.limit);
    this.waits.delete(id);
    this.connectIfNeeded();
    return wait;
  }

  /** The rows stay while the node cannot be reached. They go when the node refuses the client, or the log-in expires. */
  private onLost(error: Error | undefined): void {
    // No token has moved past the held messages, so the next connection brings their changes again.
    this.takeHeld();
    const refusal = this.closure ?? (error instanceof DataprismError && !error.isTemporary ? error : undefined);
    for (const query of this.used) {
      this.detach(query);
      if (refusal) query.clear(refusal);
      else query.interrupt(error);
    }
    if (refusal) for (const id of [...this.waits.keys()]) this.endWait(id)?.reject(refusal);
    this.announce();
  }

  /** Listeners are called only after all queries have their new rows, so none of them sees two epochs at once. */
  private announce(): void {
    for (const query of [...this.used]) query.announce();
  }
}
