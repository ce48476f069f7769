// Signing in. A client certificate needs no form: the browser has shown it by the time that this is drawn.
import { useState } from './lib/hooks.js'
import { field } from './action.js'
import { Command, html, Title } from './parts.js'
import { call, known, learn, query } from './witness.js'

const failure = rule => rule == 'access.provider-down' ? 'This witness cannot reach the identity provider. Try another witness, or another way.'
  : rule == 'access.provider-state' ? 'That took too long, or was begun elsewhere. Please begin again.'
  : 'The identity provider has not signed you in, or you have no role here. An admin finds the reason in the events.'

export function SignIn({ params }) {
  const { ways } = known.session, [fault, setFault] = useState(params.has('failed') && failure(params.get('failed')))
  function submit(event) {
    event.preventDefault()
    call('POST', '/v1/session', Object.fromEntries(new FormData(event.target))).then(session => learn({ session }), err => setFault(err.message))
  }
  return html`
    <${Title} text="Sign in" />
    <p class="fault" role="alert">${fault}</p>
    ${ways.provider && html`<section>
      <h2>With your organisation</h2>
      <a class="button primary" href=${query('/v1/session/provider', { to: !params.has('failed') && location.hash })}>Sign in with ${ways.provider}</a>
    </section>`}
    ${ways.token && html`<section><form onSubmit=${submit}>
      <h2>With a token</h2>
      ${field('Token', { name: 'token', type: 'password', required: true, autocomplete: 'current-password' })}
      <button class=${!ways.provider && 'primary'}>Sign in</button>
      <p><small>An admin makes one:</small></p>
      <${Command}>witnessctl token new NAME --ttl 12h<//>
    </form></section>`}
    ${ways.certificate && html`<section>
      <h2>With a certificate</h2>
      <p>Your browser has shown none that the witnesses know. Import yours, and open this page in a new window.</p>
    </section>`}
    ${ways.break_glass && html`<section><details><summary>When nothing else works: a break-glass code</summary><form onSubmit=${submit}>
      <p>The code is used up, and its use is recorded and raises an alert.</p>
      ${field('Code', { name: 'code', type: 'password', required: true, autocomplete: 'off' })}
      ${field('Your name', { name: 'by', required: true, autocomplete: 'name' })}
      ${field('Reason', { name: 'reason', required: true })}
      <button>Break the glass</button>
    </form></details></section>`}`
}
