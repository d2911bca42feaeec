// Logging in and out. A password, or an identity provider's code, is sent once, for a token. That stays in this tab, and ends with it.

import {Refusal, get, post, sql} from '../core/api.js';
import {h, put} from '../core/dom.js';
import {literal} from '../core/names.js';
import {button} from './buttons.js';
import {field, notice, problem} from './parts.js';

/** @param {string} user @param {string} secret */
async function logIn(user, secret) {
  if (!user) {
    if (!/^[!-~]+$/.test(secret.trim())) throw new Refusal(401, {message: 'This is no token. With a password, also give your user.'});
    await sql('SHOW ALL ACCESS', {headers: {Authorization: `Bearer ${secret.trim()}`}});
    return sessionStorage.setItem('token', secret.trim());
  }
  const basic = btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${secret}`)));
  const [{token}] = await sql("CREATE TOKEN console WITH (expires = '12 hours')", {headers: {Authorization: `Basic ${basic}`}});
  sessionStorage.setItem('token', token);
  return sessionStorage.setItem('ownsToken', 'yes');
}

/** @param {Uint8Array} bytes */
const base64URL = bytes => btoa(String.fromCharCode(...bytes)).replace(/\+/g, '-').replace(/\//g, '_').replace(/=/g, '');
const random = () => base64URL(crypto.getRandomValues(new Uint8Array(32)));
const ownAddress = location.origin + location.pathname;

/** @param {string} provider */
async function goToProvider(provider) {
  const route = `console/openid?${new URLSearchParams({provider})}`;
  const {address, issuer, client, scope} = await get(route);
  const attempt = {route, issuer, state: random(), verifier: random(), page: location.hash};
  const hash = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(attempt.verifier));
  const target = new URL(address);
  Object.entries({
    response_type: 'code', client_id: client, redirect_uri: ownAddress, scope, state: attempt.state,
    code_challenge: base64URL(new Uint8Array(hash)), code_challenge_method: 'S256',
  }).forEach(([name, value]) => target.searchParams.set(name, value));
  sessionStorage.setItem('attempt', JSON.stringify(attempt));
  location.assign(target);
}

/** Logs in if a provider has sent the user back. Returns why that has failed, or an empty text. */
export async function returnFromProvider() {
  const {state, code = '', error, iss} = Object.fromEntries(new URLSearchParams(location.search));
  if (!state && !code) return '';
  const attempt = JSON.parse(sessionStorage.getItem('attempt') || 'null');
  sessionStorage.removeItem('attempt');
  history.replaceState(null, '', ownAddress + (attempt ? attempt.page : ''));
  if (!attempt || attempt.state !== state || (iss && iss !== attempt.issuer)) {
    // A stray link logs nobody out.
    return sessionStorage.getItem('token') ? '' : 'This log-in was not begun in this tab. Try again.';
  }
  if (error) return `The provider has refused the log-in: ${error}`;
  const body = new URLSearchParams({code, code_verifier: attempt.verifier, redirect_uri: ownAddress});
  return post(attempt.route, {body}).then(({token}) => logIn('', token))
    .then(() => '', failure => `The log-in has failed: ${failure.message}`);
}

/**
 * Offers the providers, as soon as the node names them.
 * @param {HTMLElement} form
 */
function offerProviders(form) {
  get('console/openid').then(({providers}) => {
    for (const name of providers) form.append(button(`Log in with ${name}`, () => goToProvider(name)));
  }, () => setTimeout(() => form.isConnected && offerProviders(form), 2000));
}

/**
 * Shows the form in place of everything else, until the user has logged in.
 * @param {string} reason @returns {Promise<void>}
 */
export function askForLogIn(reason) {
  for (const name of ['token', 'ownsToken']) sessionStorage.removeItem(name);
  document.title = 'Log in · Dataprism';
  const user = h('input', {autocomplete: 'username', autocapitalize: 'none', spellcheck: 'false'});
  const secret = h('input', {type: 'password', autocomplete: 'current-password', required: true});
  const trouble = h('div', '', reason && notice('warn', reason));
  const submit = h('button', 'button primary', 'Log in');
  const form = h('form', 'card', h('img', {src: 'console/logo.svg', alt: ''}), h('h1', '', 'Log in to Dataprism'),
    h('p', 'muted', location.host), trouble, field('User', user),
    field('Password or token', secret, 'For a token, leave the user empty.'), submit);
  put(document.body, h('main', 'login', form));
  if (!window.isSecureContext) {
    put(form, notice('bad', 'This node asks for a log-in, which needs TLS. Open it with https.'));
  } else {
    offerProviders(form);
  }
  user.focus();
  return new Promise(resolve => {
    form.onsubmit = event => {
      event.preventDefault();
      if (submit.hasAttribute('aria-busy')) return;
      submit.setAttribute('aria-busy', 'true');
      logIn(user.value.trim(), secret.value).then(resolve, error => {
        // The hint is for commands.
        if (error instanceof Refusal && error.status === 401) delete error.body.hint;
        put(trouble, problem(error));
        submit.removeAttribute('aria-busy');
        secret.select();
      });
    };
  });
}

/** Revokes the token if the console has made it. It is forgotten in any case. */
export async function logOut() {
  try {
    if (sessionStorage.getItem('ownsToken')) await sql(`DROP TOKEN ${literal((await sql('SHOW ALL ACCESS'))[0].token)}`);
  } finally {
    sessionStorage.clear();
    location.reload();
  }
}
