// This is the entry point of the web UI. It selects the screen for the URL, and renders the frame
// around it. docs/dev/web-ui.md describes the structure.

import { Dialog } from './components/dialog.js'
import { ErrorBoundary, Menu, OutdatedBanner } from './components/frame.js'
import { Title } from './components/layout.js'
import { refreshSession } from './core/api.js'
import { html, link } from './core/html.js'
import { useLive } from './core/live.js'
import { currentRoute } from './core/router.js'
import { isOutdated, isSignedIn, store, updateStore } from './core/store.js'
import { useLayoutEffect, useReducer, useRef } from './lib/hooks.js'
import { render } from './lib/preact.js'
import { Overview } from './screens/overview.js'
import { SignIn } from './screens/signin.js'

const overviewScreen = { path: /^\/?$/, component: Overview, menu: '/' }
const renderMessage = (title, text) => html`<${Title} text=${title} /><p>${text}</p>`
const messageScreen = (title, text) => ({
  path: /^/,
  component() {
    useLive({}) // Only a stream ends the warning about a lost connection.
    return renderMessage(title, text)
  },
})
const notFoundScreen = messageScreen('Page not found', link('#/', 'Go to the overview'))

// Until the other screens have loaded, every path except that of the overview shows a message.
let otherScreens = [{ path: /^/, component: () => renderMessage('Quorate', 'Loading…') }]

async function loadOtherScreens() {
  try {
    otherScreens = (await import('./screens/index.js')).screens
  } catch {
    otherScreens = [
      messageScreen('This page could not be loaded', 'The connection to the witness failed. Reload the page.'),
    ]
  }
  store.redraw()
}

const findScreen = path => [overviewScreen, ...otherScreens].find(s => s.path.test(path)) ?? notFoundScreen

const focusHeading = () => document.querySelector('h1')?.focus()

function App() {
  store.redraw = useReducer(n => n + 1, 0)[1]
  const { path, params } = currentRoute()
  const screen = findScreen(path)
  const hasSession = isSignedIn()
  const hasRendered = useRef(false)
  // After navigation, reset the scroll position and the focus, as loading a new page would.
  useLayoutEffect(() => {
    if (hasRendered.current) {
      scrollTo(0, 0)
      focusHeading()
    }
    hasRendered.current = !!store.session
  }, [path, hasSession, !store.session])
  return html`
    <header class=${hasSession ? 'sidebar' : 'sidebar plain'}>
      ${hasSession && html`<button type="button" class="skip" onClick=${focusHeading}>Skip to content</button>`}
      <b class="brand">Quorate</b>
      ${hasSession && html`<${Menu} current=${screen.menu ?? path} />`}
    </header>
    <main class=${hasSession ? isOutdated() && 'outdated' : 'narrow'}>
      <${OutdatedBanner} />
      <div role="status" class=${store.notice ? 'banner busy' : 'unseen'}>${store.notice}</div>
      ${
        hasSession
          ? html`<${ErrorBoundary} key=${path}><${screen.component} names=${path.match(screen.path).slice(1)} params=${params} /><//>`
          : store.session && html`<${SignIn} params=${params} />`
      }
      ${hasSession && store.dialog && html`<${Dialog} operation=${store.dialog} />`}
    </main>`
}

addEventListener('hashchange', () => {
  updateStore({ notice: '', dialog: null })
  refreshSession()
})
await refreshSession()
document.body.replaceChildren()
render(html`<${App} />`, document.body)

// The overview gets the browser's few connections first.
const otherScreensDelayMs = 500
const otherScreensTimer = setTimeout(
  loadOtherScreens,
  findScreen(currentRoute().path) === overviewScreen ? otherScreensDelayMs : 0,
)
addEventListener(
  'hashchange',
  () => {
    clearTimeout(otherScreensTimer)
    loadOtherScreens()
  },
  { once: true },
)

// A starting witness recognizes no user until it has replayed its Raft log. If the user appears to
// be signed out, the session is therefore checked again for as long as the witness has no quorum,
// and a few more times after that. The retries are limited because the witness counts each request
// with an expired cookie as a denied request.
let sessionRetriesLeft = 0
setInterval(() => {
  if (isSignedIn() || store.isDisconnected || store.session.read_only) sessionRetriesLeft = 3
  if (!isSignedIn() && !document.hidden && sessionRetriesLeft-- > 0) refreshSession()
  if (store.isDisconnected) store.redraw() // The displayed age of the data must keep growing.
}, 2000)
