// Logging in and out. A password is sent once, for a token. That stays in this tab, and ends with it.

import {Refusal, sql} from '../core/api.js';
import {h, put} from '../core/dom.js';
import {literal} from '../core/names.js';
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
