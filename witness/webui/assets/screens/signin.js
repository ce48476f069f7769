// This module has the sign-in screen. A client certificate needs no form, because the browser has
// already presented the certificate when this screen is rendered.

import { renderField } from '../components/dialog.js'
import { Command, Title } from '../components/layout.js'
import { sendRequest, withQuery } from '../core/api.js'
import { html } from '../core/html.js'
import { store, updateStore } from '../core/store.js'
import { useState } from '../lib/hooks.js'

const describeSignInFailure = rule =>
  rule === 'access.provider-down'
    ? 'This witness cannot reach the identity provider. Try another witness or another sign-in method.'
    : rule === 'access.provider-state'
      ? 'The sign-in timed out, or you started it in another browser or on another witness. Sign in again from this page.'
      : 'Sign-in failed. The identity provider did not authenticate you, or you have no role in Quorate. An admin can find the reason in the audit log.'

export function SignIn({ params }) {
  const { auth_methods: methods } = store.session
  const [error, setError] = useState(params.has('failed') && describeSignInFailure(params.get('failed')))
  function submit(event) {
    event.preventDefault()
    sendRequest('POST', '/v1/session', Object.fromEntries(new FormData(event.target))).then(
      session => updateStore({ session }),
      err => setError(err.message),
    )
  }
  return html`
    <${Title} text="Sign in" />
    <p class="error" role="alert">${error}</p>
    ${
      methods.provider &&
      html`<section>
      <h2>Single sign-on (SSO)</h2>
      <a class="button primary" href=${withQuery('/v1/session/provider', { to: !params.has('failed') && location.hash })}>Sign in with ${methods.provider}</a>
    </section>`
    }
    ${
      methods.token &&
      html`<section><form onSubmit=${submit}>
      <h2>Access token</h2>
      ${renderField('Token', { name: 'token', type: 'password', required: true, autocomplete: 'current-password' })}
      <button class=${!methods.provider && 'primary'}>Sign in</button>
      <p><small>An admin can create a token with:</small></p>
      <${Command}>witnessctl access token create NAME --ttl 12h<//>
    </form></section>`
    }
    ${
      methods.certificate &&
      html`<section>
      <h2>Client certificate</h2>
      <p>Your browser did not present a certificate that the witnesses accept. Import your certificate, and open this page in a new window.</p>
    </section>`
    }
    ${
      methods.break_glass &&
      html`<section><details><summary>Emergency access (break-glass code)</summary><form onSubmit=${submit}>
      <p>Each code works only once. Using a code raises an alert and is recorded in the audit log.</p>
      ${renderField('Code', { name: 'code', type: 'password', required: true, autocomplete: 'off' })}
      ${renderField('Your name', { name: 'by', required: true, autocomplete: 'name' })}
      ${renderField('Reason', { name: 'reason', required: true })}
      <button>Use code</button>
    </form></details></section>`
    }`
}
