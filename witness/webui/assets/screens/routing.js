// This module has the Routing screen, and the section about the service addresses of one cluster.

import { clusterLink, renderNextSteps, Section, Title } from '../components/layout.js'
import { Status } from '../components/status.js'
import { Shortened, Table } from '../components/table.js'
import { withQuery } from '../core/api.js'
import { commandLine, formatTime } from '../core/format.js'
import { html } from '../core/html.js'
import { bodyOf, useLive, usePolled } from '../core/live.js'

const pollSeconds = 3

// These are the tones of the statuses that only the routing has.
const tones = { 'not-verified': 'warn', 'partly-failed': 'warn', stale: 'warn', standby: 'warn', missing: 'warn' }
const renderRouteStatus = status => html`<${Status} status=${status} tone=${tones[status]} />`

const renderAnnouncements = announcements =>
  announcements.length > 0 &&
  announcements.map(
    a =>
      html`<div>${a.witness}: ${renderRouteStatus(a.state)} <small>${a.state !== 'current' && a.next_hop && `via ${a.next_hop}`}</small></div>`,
  )

const renderCheck = address => html`
  ${renderRouteStatus(address.result)} ${address.text}
  ${renderNextSteps(address.next_steps)}
  <details><summary>Result of each witness</summary>${address.checks.map(
    c => html`<p>${c.witness}: ${renderRouteStatus(c.result)} ${c.text} <small>${c.error}</small></p>`,
  )}</details>`

// urgency orders the addresses, so that a shortened table hides no failure.
const urgency = address => ['failed', 'partly-failed', 'unknown', 'not-verified', 'passed'].indexOf(address.result)

const renderAddresses = ({ addresses }) =>
  html`<${Shortened} rows=${[...addresses].sort((a, b) => urgency(a) - urgency(b))}>${rows => html`
    <${Table} rows=${rows} id=${a => a.address} empty="There are no service addresses to show. See docs/guides/client-routing.md." columns=${{
      Address: a => html`${a.address} <small>${a.method === 'bgp' ? 'BGP' : 'virtual IP'}</small>`,
      Cluster: a => clusterLink(a.cluster),
      Primary: a => html`${a.member ?? 'none'} <small>${a.next_hop}</small>`,
      Announcements: a => renderAnnouncements(a.announcements),
      Check: renderCheck,
    }} />`}<//>`

const renderSessions = ({ routers, speakers }) => html`
  ${speakers.filter(s => s.error).map(s => html`<p>${renderRouteStatus('down')} The BGP speaker of ${s.witness} has a problem. <small>${s.error}</small></p>`)}
  <${Table} rows=${routers.flatMap(router => router.sessions.map(session => ({ router, ...session })))} columns=${{
    Router: s => html`${s.router.name} <small>${[s.address, s.router.site].filter(Boolean).join(', ')}</small>`,
    Witness: s => s.witness,
    Session: s => html`${renderRouteStatus(s.state)} <small>${s.state === 'down' && s.bgp_state}</small>`,
    Since: s => formatTime(s.since),
    Routes: s => s.state === 'up' && `${s.announced}`,
    'Last error': s => s.state !== 'up' && s.last_error,
  }} />`

const renderAnycast = ({ anycast }) =>
  html`<${Table} rows=${anycast} id=${a => a.address} columns=${{
    Address: a => a.address,
    Witnesses: a => renderAnnouncements(a.announcements),
  }} />`

const renderSentinelNames = ({ sentinel_names: names }) =>
  html`<${Shortened} rows=${names}>${rows =>
    html`<${Table} rows=${rows} id=${s => s.name} columns=${{
      Name: s => s.name,
      Cluster: s => clusterLink(s.cluster),
      Primary: s => s.primary ?? 'none',
    }} />`}<//>`

export function Routing() {
  useLive({})
  const { routing } = usePolled({ routing: '/v1/routing' }, pollSeconds)
  const optionalSection = (title, list, render) =>
    bodyOf(routing)?.[list].length > 0 && html`<${Section} title=${title} response=${routing}>${render}<//>`
  return html`
    <${Title} text="Routing" />
    <${Section} title="Service addresses" response=${routing} command="witnessctl routing status">${renderAddresses}<//>
    ${optionalSection('BGP sessions', 'routers', renderSessions)}
    ${optionalSection('DNS anycast', 'anycast', renderAnycast)}
    ${optionalSection('Sentinel names', 'sentinel_names', renderSentinelNames)}`
}

export function ClusterRouting({ name }) {
  const { routing } = usePolled({ routing: withQuery('/v1/routing', { cluster: name }) }, pollSeconds)
  return html`<${Section} title="Service addresses" response=${routing} command=${commandLine('routing', 'status', name)}>${renderAddresses}<//>`
}
