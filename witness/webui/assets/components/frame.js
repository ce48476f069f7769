// This module has the parts around every screen: the menu, the signed-in user, and the warning about
// outdated data.

import { refreshSession, sendRequest } from '../core/api.js'
import { formatDuration, formatTime } from '../core/format.js'
import { html, joinWithCommas, link } from '../core/html.js'
import { hasPermission, store, updateStore } from '../core/store.js'
import { useErrorBoundary, useState } from '../lib/hooks.js'
import { Title } from './layout.js'
import { Icon, Status } from './status.js'

// menuGroups has the entries of the menu as [path, label, icon].
const menuGroups = {
  Operations: [
    ['/', 'Overview', 'overview'],
    ['/topology', 'Topology', 'topology'],
    ['/services', 'Services', 'service'],
    ['/clusters', 'Clusters', 'database'],
    ['/alerts', 'Alerts', 'alert'],
    ['/timeline', 'Timeline', 'clock'],
  ],
  Resilience: [
    ['/risks', 'Risks', 'shield'],
    ['/whatif', 'What-if', 'branch'],
    ['/drills', 'Drills', 'target'],
  ],
  Infrastructure: [
    ['/hosts', 'Hosts', 'host'],
    ['/devices', 'Fence devices', 'power'],
    ['/witnesses', 'Witnesses', 'witness'],
    ['/infrastructure', 'Power and network', 'bolt'],
    ['/hardware', 'Hardware', 'chip'],
    ['/routing', 'Routing', 'route'],
    ['/dns', 'DNS', 'globe'],
  ],
  Governance: [
    ['/audit', 'Audit log', 'document'],
    ['/changes', 'Changes', 'edit'],
    ['/access', 'Access', 'user'],
  ],
}

// These screens are offered only to users who may read all clusters.
const unrestrictedPaths = ['/dns', '/changes', '/access']

// CurrentUser shows the name of the witness, the signed-in user, and the button to sign out.
function CurrentUser() {
  const { node, name, auth_method: method, access_control_disabled: isOpen } = store.session
  const signOut = () =>
    sendRequest('DELETE', '/v1/session').then(refreshSession, err => updateStore({ notice: err.message }))
  return html`<div class="user">
    <small>${node} · ${isOpen ? 'access control disabled' : `${name} (via ${method})`}
      <span class="paper"> · ${formatTime(store.meta?.time)}</span></small>
    ${!isOpen && method !== 'certificate' && html`<button type="button" onClick=${signOut}>Sign out</button>`}
  </div>`
}

// Menu is a sidebar. On a narrow screen, a button opens and closes it.
export function Menu({ current }) {
  const [isOpen, setIsOpen] = useState(false)
  const renderEntry = ([path, label, icon]) =>
    (hasPermission('read') || !unrestrictedPaths.includes(path)) &&
    html`<li><a href="#${path}" aria-current=${path === current ? 'page' : null} onClick=${() => setIsOpen(false)}>
      <${Icon} name=${icon} />${label}</a></li>`
  return html`
    <button type="button" class="menu-button" aria-expanded=${isOpen} onClick=${() => setIsOpen(!isOpen)}>
      <${Icon} name="menu" />Menu</button>
    <nav aria-label="Main" class=${isOpen ? 'open' : null}>${Object.entries(menuGroups).map(
      ([title, entries]) =>
        html`<div><small aria-hidden="true">${title}</small><ul aria-label=${title}>${entries.map(renderEntry)}</ul></div>`,
    )}</nav>
    <${CurrentUser} />`
}

// A witness that has never had a quorum reports an age of many years.
const maxKnownAgeSeconds = 3e8

// OutdatedBanner warns that the displayed data may be out of date. The age of the data is outside the
// element with role="alert", because a screen reader would otherwise announce it every second.
export function OutdatedBanner() {
  if (!store.isDisconnected && !(store.meta ?? store.session)?.read_only) return null
  const { isDisconnected, receivedAt, witnesses } = store
  const meta = store.meta ?? store.session
  const age = meta && meta.age + (isDisconnected && receivedAt ? (Date.now() - receivedAt) / 1000 : 0)
  const others = witnesses.filter(w => w.name !== meta.node && /^https?:\/\//.test(w.api))
  const ageText =
    age < maxKnownAgeSeconds
      ? `This data is ${formatDuration(Math.round(age))} old.`
      : 'This data may be very old, because it has not been updated since this witness started.'
  return html`<div class="banner bad">
    <p role="alert"><${Status} tone="bad">${isDisconnected ? 'Connection lost' : 'No quorum'}<//> ${
      isDisconnected
        ? `Witness ${meta?.node ?? location.host} is not responding. Reconnecting…`
        : `Witness ${meta.node} is read-only.`
    }</p>
    ${
      meta &&
      html`<p><b>${ageText}</b>${
        others.length > 0 &&
        html` Try another witness: ${joinWithCommas(others.map(w => link(`${w.api}/${location.hash}`, w.name)))}.`
      }</p>`
    }
  </div>`
}

// ErrorBoundary replaces a screen that fails to render. The screen would otherwise freeze, and its
// old data would appear to be current.
export function ErrorBoundary({ children }) {
  const [error] = useErrorBoundary(console.error)
  return !error
    ? children
    : html`<${Title} text="This page cannot be displayed" />
    <p role="alert">The witness may have been upgraded since you opened this page. Reload the page. If that does not help, use <code>witnessctl</code> instead of the web UI, and report a Quorate bug with this error: ${String(error)}</p>`
}
