// This is the entry point of the web UI. It renders the frame around every screen: the navigation,
// the signed-in user, and a warning if the data from this witness may be out of date.
import { render } from './lib/preact.js'
import { useErrorBoundary, useLayoutEffect, useReducer } from './lib/hooks.js'
import { Dialog } from './action.js'
import { Change, Changes } from './change.js'
import { Cluster, Drawing } from './cluster.js'
import { Hardware, HostHardware } from './hardware.js'
import { Alert, Now } from './now.js'
import { html, joined, link, Mark, moment, span, Title } from './parts.js'
import { Drills } from './plan.js'
import { Access, Audit, DNS } from './records.js'
import { Risks, WhatIf } from './risk.js'
import { Routing } from './routing.js'
import { Service, Services } from './service.js'
import { SignIn } from './signin.js'
import { Execution, Run, Timelines } from './timeline.js'
import { askWho, call, known, learn, may, signedIn } from './witness.js'

// screens maps the URL fragment to a component. A screen with a name appears in the menu. If "all"
// is set, the menu entry is shown only to users who may read all clusters. If "under" is set, the
// screen appears in a second menu instead, together with the screen that has that URL.
const screens = [
  { path: /^\/?$/, show: Now, name: 'Overview', to: '/' },
  { path: /^\/services$/, show: Services, name: 'Services', to: '/services' },
  { path: /^\/risks$/, show: Risks, name: 'Risks', to: '/risks', under: '/services' },
  { path: /^\/whatif$/, show: WhatIf, name: 'What-if', to: '/whatif', under: '/services' },
  { path: /^\/timeline$/, show: Timelines, name: 'Timeline', to: '/timeline' },
  { path: /^\/topology$/, show: Drawing, name: 'Topology', to: '/topology' },
  { path: /^\/hardware$/, show: Hardware, name: 'Hardware', to: '/hardware', under: '/topology' },
  { path: /^\/routing$/, show: Routing, name: 'Routing', to: '/routing', under: '/topology' },
  { path: /^\/dns$/, show: DNS, name: 'DNS', to: '/dns', all: true },
  { path: /^\/drills$/, show: Drills, name: 'Drills', to: '/drills' },
  { path: /^\/audit$/, show: Audit, name: 'Audit log', to: '/audit' },
  { path: /^\/changes$/, show: Changes, name: 'Changes', to: '/changes', under: '/audit', all: true },
  { path: /^\/access$/, show: Access, name: 'Access', to: '/access', all: true },
  { path: /^\/clusters\/([\w.-]+)$/, show: Cluster },
  { path: /^\/clusters\/([\w.-]+)\/runs\/(\d+)$/, show: Run },
  { path: /^\/services\/([\w.-]+)$/, show: Service, under: '/services' },
  { path: /^\/hardware\/([\w.-]+)$/, show: HostHardware, under: '/topology' },
  { path: /^\/changes\/(\d+)$/, show: Change, under: '/audit' },
  { path: /^\/executions\/(\d+)$/, show: Execution },
  { path: /^\/alerts\/(\d+)$/, show: Alert },
  { path: /^/, show: () => html`<${Title} text="Page not found" /><p>${link('#/', 'Go to the overview')}</p>` },
]

const menuEntries = () => screens.filter(s => s.name && (!s.all || may('read')))

// menuLink renders the menu entry of a screen. The entry is marked if its screen is shown, or one of
// the screens under it when isMainMenu is set.
const menuLink = (entry, shown, isMainMenu) =>
  html`<a href=${'#' + entry.to} aria-current=${
    entry == shown ? 'page' : isMainMenu && entry.to == shown.under ? 'true' : null
  }>${entry.name}</a>`

// RelatedScreens is the second menu. It is omitted if it would have only one entry.
function RelatedScreens({ shown }) {
  const entries = menuEntries().filter(s => (s.under ?? s.to) == (shown.under ?? shown.to))
  return entries.length > 1 && html`<nav aria-label="Related pages">${entries.map(s => menuLink(s, shown))}</nav>`
}

// Banner warns that the displayed data may be out of date. The age of the data is outside the
// element with role="alert", because a screen reader would otherwise announce it every second.
function Banner() {
  const { lost, heard, pulse, members } = known
  const witness = pulse ?? known.session
  if (!lost && !witness?.read_only) return null
  const age = witness && witness.age + (lost && heard ? (Date.now() - heard) / 1000 : 0)
  const otherWitnesses = members.filter(m => m.name != witness.node && /^https?:\/\//.test(m.api))
  return html`<div class="banner bad">
    <p role="alert"><${Mark} tone="bad">${lost ? 'Connection lost' : 'No quorum'}<//> ${
      lost
        ? `Witness ${witness?.node ?? location.host} is not responding. Reconnecting…`
        : `Witness ${witness.node} cannot reach a quorum and is read-only. The other witnesses may have newer data.`
    }</p>
    ${
      witness &&
      html`<p><b>${
        age < 3e8 ? `This data is ${span(Math.round(age))} old.` : 'This data may be very old, because it has not been updated since this witness started.'
      }</b>
      ${
        otherWitnesses.length > 0 &&
        html` Try another witness: ${joined(otherWitnesses.map(m => link(m.api + '/' + location.hash, m.name)))}.`
      }</p>`
    }
  </div>`
}

// CurrentUser shows the name of the witness, the signed-in user, and the button to sign out.
function CurrentUser() {
  const { node, name, auth_method: authMethod, access_control_disabled: isAccessControlDisabled } = known.session
  const signOut = () => call('DELETE', '/v1/session').then(askWho, err => learn({ news: err.message }))
  return html`<small>${node} · ${
    isAccessControlDisabled ? 'access control disabled' : `${name} (via ${authMethod})`
  }<span class="paper"> · ${moment(known.pulse?.time)}</span></small>
    ${
      !isAccessControlDisabled &&
      authMethod != 'certificate' &&
      html`<button type="button" onClick=${signOut}>Sign out</button>`
    }`
}

// ErrorBoundary replaces a screen that fails to render. The screen would otherwise freeze, and its
// old data would appear to be current.
function ErrorBoundary({ children }) {
  const [error] = useErrorBoundary(console.error)
  return !error
    ? children
    : html`<${Title} text="This page cannot be displayed" />
    <p role="alert">The witness may have been upgraded since you opened this page. Reload the page. If that does not help, use <code>witnessctl</code> instead of the web UI, and report a Quorate bug with this error: ${String(error)}</p>`
}

const focusHeading = () => document.querySelector('h1')?.focus()
let previousScreen // This is the screen that was rendered last.

function App() {
  known.redraw = useReducer(n => n + 1, 0)[1]
  const [path, search] = location.hash.slice(1).split('?')
  const params = new URLSearchParams(search)
  const screen = screens.find(s => s.path.test(path))
  const isSignedIn = signedIn()
  // After navigation, reset the scroll position and the focus, as loading a new page would.
  useLayoutEffect(() => {
    if (previousScreen) {
      scrollTo(0, 0)
      focusHeading()
    }
    previousScreen = known.session && screen
  }, [path, isSignedIn, !known.session])
  return html`
    <header>
      ${isSignedIn && html`<button type="button" class="skip" onClick=${focusHeading}>Skip to content</button>`}
      <b class="brand">Quorate</b>
      ${
        isSignedIn &&
        html`<nav aria-label="Main">${menuEntries()
          .filter(s => !s.under)
          .map(s => menuLink(s, screen, true))}</nav><${CurrentUser} />`
      }
    </header>
    <main class=${!isSignedIn ? 'narrow' : known.lost && 'stale'}>
      ${isSignedIn && html`<${RelatedScreens} shown=${screen} />`}
      <${Banner} />
      <div role="status" class=${known.news ? 'banner busy' : 'unseen'}>${known.news}</div>
      ${
        isSignedIn
          ? html`<${ErrorBoundary} key=${path}><${screen.show} names=${path.match(screen.path).slice(1)} params=${params} /><//>`
          : known.session && html`<${SignIn} params=${params} />`
      }
      ${isSignedIn && known.dialog && html`<${Dialog} order=${known.dialog} />`}
    </main>`
}

addEventListener('hashchange', () => {
  learn({ news: '', dialog: null })
  askWho()
})
await askWho()
document.body.replaceChildren()
render(html`<${App} />`, document.body)

// A starting witness recognizes no user until it has replayed its Raft log. If the user appears to
// be signed out, the session is therefore checked again for as long as the witness has no quorum,
// and a few more times after that. The retries are limited because the witness counts each request
// with an expired cookie as a denied request.
let sessionRetriesLeft = 0
setInterval(() => {
  if (signedIn() || known.lost || known.session.read_only) sessionRetriesLeft = 3
  if (!signedIn() && !document.hidden && sessionRetriesLeft-- > 0) askWho()
}, 2000)
