// The frame around every screen: where the visitor is, who they are, and how far this witness can be believed.
import { render } from './lib/preact.js'
import { useErrorBoundary, useLayoutEffect, useReducer } from './lib/hooks.js'
import { Dialog } from './action.js'
import { Cluster, Drawing } from './cluster.js'
import { Alert, Now } from './now.js'
import { html, joined, link, Mark, moment, span, Title } from './parts.js'
import { Drills } from './plan.js'
import { Access, Audit, DNS } from './records.js'
import { SignIn } from './signin.js'
import { Execution, Run, Timelines } from './timeline.js'
import { askWho, call, known, learn, may, signedIn } from './witness.js'

// The screens by what stands after #. Those with a name are in the menu, for whoever may read all that it asks for.
const screens = [
  { path: /^\/?$/, show: Now, name: 'Overview', to: '/' },
  { path: /^\/timeline$/, show: Timelines, name: 'Timeline', to: '/timeline' },
  { path: /^\/topology$/, show: Drawing, name: 'Topology', to: '/topology' },
  { path: /^\/dns$/, show: DNS, name: 'DNS', to: '/dns', all: true },
  { path: /^\/drills$/, show: Drills, name: 'Drills', to: '/drills' },
  { path: /^\/audit$/, show: Audit, name: 'Audit log', to: '/audit' },
  { path: /^\/access$/, show: Access, name: 'Access', to: '/access', all: true },
  { path: /^\/clusters\/([\w.-]+)$/, show: Cluster },
  { path: /^\/clusters\/([\w.-]+)\/runs\/(\d+)$/, show: Run },
  { path: /^\/executions\/(\d+)$/, show: Execution },
  { path: /^\/alerts\/(\d+)$/, show: Alert },
  { path: /^/, show: () => html`<${Title} text="Page not found" /><p>${link('#/', 'Go to the overview')}</p>` },
]

// Banner says when what is shown may not be true any more. Its age stands outside the alert, which would be read out each second.
function Banner() {
  const { lost, heard, pulse, members } = known, from = pulse ?? known.session
  if (!lost && !from?.read_only) return null
  const age = from && from.age + (lost && heard ? (Date.now() - heard) / 1000 : 0)
  const others = members.filter(m => m.name != from.node && /^https?:\/\//.test(m.api))
  return html`<div class="banner bad">
    <p role="alert"><${Mark} tone="bad">${lost ? 'Connection lost' : 'No quorum'}<//> ${lost
      ? `Witness ${from?.node ?? location.host} is not responding. Reconnecting…`
      : `Witness ${from.node} cannot reach a quorum and is read-only. The other witnesses may have newer data.`}</p>
    ${from && html`<p><b>${age < 3e8 ? `This data is ${span(Math.round(age))} old.` : 'This data is from before this witness was started.'}</b>
      ${others.length > 0 && html` Try another witness: ${joined(others.map(m => link(m.api + '/' + location.hash, m.name)))}.`}</p>`}
  </div>`
}

function Visitor() {
  const { node, name, auth_method: way, access_control_disabled: open } = known.session
  const leave = () => call('DELETE', '/v1/session').then(askWho, err => learn({ news: err.message }))
  return html`<small>${node} · ${open ? 'access control disabled' : `${name} (via ${way})`}<span class="paper"> · ${moment(known.pulse?.time)}</span></small>
    ${!open && way != 'certificate' && html`<button type="button" onClick=${leave}>Sign out</button>`}`
}

// Guarded takes a screen away that cannot be drawn, which would otherwise stand still and look like now.
function Guarded({ children }) {
  const [fault] = useErrorBoundary(console.error)
  return !fault ? children : html`<${Title} text="This page cannot be displayed" />
    <p role="alert">Reload the page, because the witness may have been upgraded. If that does not help, use <code>witnessctl</code> and report a Quorate bug with this error: ${String(fault)}</p>`
}

const toContent = () => document.querySelector('h1')?.focus()
let shown // the screen of the last drawing

function App() {
  known.redraw = useReducer(n => n + 1, 0)[1]
  const [path, search] = location.hash.slice(1).split('?'), params = new URLSearchParams(search)
  const screen = screens.find(s => s.path.test(path)), inside = signedIn()
  useLayoutEffect(() => { // as after the loading of another page
    if (shown) { scrollTo(0, 0); toContent() }
    shown = known.session && screen
  }, [path, inside, !known.session])
  return html`
    <header>
      ${inside && html`<button type="button" class="skip" onClick=${toContent}>Skip to content</button>`}
      <b class="brand">Quorate</b>
      ${inside && html`<nav aria-label="Main">${screens.filter(s => s.name && (!s.all || may('read'))).map(s =>
        html`<a href=${'#' + s.to} aria-current=${s == screen ? 'page' : null}>${s.name}</a>`)}</nav><${Visitor} />`}
    </header>
    <main class=${!inside ? 'narrow' : known.lost && 'stale'}>
      <${Banner} />
      <div role="status" class=${known.news ? 'banner busy' : 'unseen'}>${known.news}</div>
      ${inside ? html`<${Guarded} key=${path}><${screen.show} names=${path.match(screen.path).slice(1)} params=${params} /><//>` : known.session && html`<${SignIn} params=${params} />`}
      ${inside && known.dialog && html`<${Dialog} order=${known.dialog} />`}
    </main>`
}

addEventListener('hashchange', () => { learn({ news: '', dialog: null }); askWho() })
await askWho()
document.body.replaceChildren()
render(html`<${App} />`, document.body)
// A witness that starts knows nobody until it has read its log, so its "no" is asked again: while it has no quorum, and some
// times more. Not for ever, since each look with a cookie that has ended counts as a refusal.
let doubts = 0
setInterval(() => {
  if (signedIn() || known.lost || known.session.read_only) doubts = 3
  if (!signedIn() && !document.hidden && doubts-- > 0) askWho()
}, 2000)
