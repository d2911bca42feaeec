import {BackOff, DataprismError, parse, stringify} from './protocol.js';
import type {Message} from './protocol.js';

export type TokenSource = string | (() => string | Promise<string>);

/** @internal */
export interface ConnectionEvents {
  /** The node has accepted a token. `isNew` is false if that has only renewed the log-in. */
  onReady(user: string, isNew: boolean): void;
  onMessage(message: Message): void;
  /** The connection has ended or could not be made, or the last log-in has expired. It is tried again. */
  onLost(error: Error | undefined): void;
}

/** The node sends something at least every 20 seconds. After this silence, the connection counts as dead. */
const SILENCE_MS = 45_000;
/** A token is renewed when this share of its remaining time has passed. */
const RENEWAL_SHARE = 0.6;
const RENEWAL_MIN_MS = 250;
/** No token is empty, or has the spaces and marks of a sentence, of HTML or of JSON. */
const TOKEN = /^[^\s<>{}"]+$/;
/** A longer timer would fire at once. */
const TIMER_MAX_MS = 2 ** 31 - 1;

/**
 * A WebSocket that is logged in. It renews its token, and comes back after each failure until it is stopped.
 * @internal
 */
export class Connection {
  /** Whether messages can be sent. */
  isReady = false;

  private socket: WebSocket | undefined;
  /** Each try has a number, so that late answers to an earlier one are ignored. Undefined while it is stopped. */
  private attempt: number | undefined;
  private attempts = 0;
  private renewals = 0;
  /** Whether a node has ever answered. */
  private wasAnswered = false;
  /** What may be wrong until then. It is made once, so that further failures bring no new snapshots. */
  private unreachable: Error | undefined;
  private readonly backOff = new BackOff();
  /** A WebSocket shows only whole messages, so a large one on a slow link looks like silence. Each time-out doubles this limit. */
  private silenceMax = SILENCE_MS;
  /** Ends a silent connection, or begins the next one. */
  private timer: ReturnType<typeof setTimeout> | undefined;
  private renewal: ReturnType<typeof setTimeout> | undefined;
  /** Ends the last log-in. It outlasts the connection, because a node that is not connected cannot do that. */
  private expiry: ReturnType<typeof setTimeout> | undefined;

  constructor(private readonly url: string, private readonly token: TokenSource | undefined, private readonly events: ConnectionEvents) {}

  start(): void {
    if (this.attempt === undefined) void this.connect();
  }

  stop(): void {
    this.drop();
    clearTimeout(this.expiry);
    this.attempt = undefined;
  }

  send(message: object): void {
    this.socket?.send(stringify(message));
  }

  /** Logs in with a new token: on the present connection, or else on a new one at once. */
  async renew(): Promise<void> {
    if (this.attempt === undefined) return;
    if (!this.isReady) return this.connect();
    const attempt = this.attempt;
    const renewal = ++this.renewals;
    const token = await this.fetchToken();
    if (attempt === this.attempt && renewal === this.renewals) this.send({type: 'login', token});
  }

  /** Returns to the usual limit of silence. Call it only when no first update is due, because small messages come before a large one. */
  resetSilence(): void {
    if (!this.isReady || this.silenceMax === SILENCE_MS) return;
    this.silenceMax = SILENCE_MS;
    this.watchSilence();
  }

  private async fetchToken(): Promise<string | undefined> {
    if (typeof this.token !== 'function') return this.token;
    const token: unknown = await this.token();
    if (typeof token === 'string' && TOKEN.test(token.trim())) return token.trim();
    // The message does not quote it, because it may contain a secret.
    throw new Error('the token function has returned something that is no token, such as an error page or an empty text');
  }

  private async connect(): Promise<void> {
    this.drop();
    const attempt = this.attempt;
    this.watchSilence();
    try {
      // The node gives a new connection little time to log in, so the token comes first.
      const token = await this.fetchToken();
      if (attempt !== this.attempt) return;
      const socket = (this.socket = new WebSocket(this.url));
      socket.onopen = () => this.send({type: 'login', token});
      socket.onmessage = event => this.receive(parse(event.data as string));
      socket.onclose = socket.onerror = () => this.lose(undefined);
    } catch (error) {
      if (attempt === this.attempt) this.lose(error instanceof Error ? error : new Error(String(error)));
    }
  }

  private receive(message: Message): void {
    const isNew = !this.isReady;
    this.wasAnswered = true;
    if (message.type === 'ready') this.isReady = true;
    this.watchSilence();
    if (message.type === 'error' && message.id === undefined) return this.lose(new DataprismError(message));
    if (message.type !== 'ready') {
      // A log-in alone proves little: a connection that ends right after it must not come back at full speed.
      this.backOff.reset();
      return this.events.onMessage(message);
    }
    clearTimeout(this.renewal);
    clearTimeout(this.expiry);
    if (message.expires_in !== null) {
      const expiry = Date.now() + message.expires_in * 1000;
      this.expireAt(expiry);
      if (typeof this.token === 'function') this.renewBefore(expiry);
    }
    this.events.onReady(message.user, isNew);
  }

  private expireAt(expiry: number): void {
    const expire = (): void => {
      if (Date.now() < expiry) return this.expireAt(expiry);
      const error = new DataprismError({status: 401, code: '28000', message: 'the token has expired, and no node has accepted a new one'});
      if (this.isReady) this.lose(error);
      else this.events.onLost(error);
    };
    this.expiry = setTimeout(expire, Math.min(expiry - Date.now(), TIMER_MAX_MS));
  }

  private renewBefore(expiry: number): void {
    const attempt = this.attempt;
    const pause = Math.min(Math.max((expiry - Date.now()) * RENEWAL_SHARE, RENEWAL_MIN_MS), TIMER_MAX_MS);
    const retry = (): void => {
      if (attempt === this.attempt) this.renewBefore(expiry);
    };
    clearTimeout(this.renewal);
    this.renewal = setTimeout(() => void this.renew().catch(retry), pause);
  }

  private watchSilence(): void {
    clearTimeout(this.timer);
    const timeOut = (): void => {
      if (this.isReady) this.silenceMax = Math.min(this.silenceMax * 2, TIMER_MAX_MS);
      this.lose(undefined);
    };
    this.timer = setTimeout(timeOut, this.isReady ? this.silenceMax : SILENCE_MS);
  }

  private lose(error: Error | undefined): void {
    // Browsers do not say why a WebSocket was refused.
    if (this.socket && !this.wasAnswered) {
      const advice = "check that its --allow-origin names this page's origin, and that the URL has the right scheme (http or https)";
      this.unreachable ??= new Error(`cannot connect to ${this.url}; if the node is running, ${advice}`);
      error ??= this.unreachable;
    }
    this.drop();
    this.timer = setTimeout(() => void this.connect(), this.backOff.next());
    this.events.onLost(error);
  }

  /** Ends the present try. */
  private drop(): void {
    this.attempt = ++this.attempts;
    this.isReady = false;
    clearTimeout(this.timer);
    clearTimeout(this.renewal);
    const socket = this.socket;
    this.socket = undefined;
    if (!socket) return;
    socket.onopen = socket.onmessage = socket.onclose = socket.onerror = null;
    socket.close();
  }
}
