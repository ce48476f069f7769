// This module draws the topology from GET /v1/replication-map. Each site is a column, and each
// cluster is a row in which arrows lead from the primary to its replicas.
//
// The diagram is a CSS grid of equally wide slots. A site has as many slots as the most members that
// one of the displayed clusters has there.

import { formatAmount, formatCount, formatDuration } from '../core/format.js'
import { html, joinFirst } from '../core/html.js'
import { bodyOf, usePolled } from '../core/live.js'
import { lostComponents, setParams, whatIfPath, whatIfURL } from '../core/router.js'
import { isOutdated, store } from '../core/store.js'
import { clusterLink, Loaded, serviceLink, splitComponent } from './layout.js'
import { Icon, renderStatus, Status } from './status.js'

const routeLabels = { dns: 'DNS', bgp: 'BGP', vip: 'VIP', sentinel: 'Sentinel' }
const outcomeLabels = {
  degraded: 'would lose redundancy',
  pauses: 'would pause',
  'fails-over': 'would fail over',
  unknown: 'outcome unknown',
  'already-down': 'is already down',
  stops: 'would stop',
}

const siteOf = member => member.site ?? ''
const acceptsWrites = member => member.role === 'primary' || member.role === 'co-primary'

// assignSlots returns the sites with their first slot (from 1) and their number of slots.
function assignSlots({ sites, clusters }) {
  const byName = new Map(sites.map(site => [site.name, site]))
  for (const member of clusters.flatMap(c => c.members)) {
    if (!byName.has(siteOf(member))) byName.set(siteOf(member), { name: siteOf(member), witnesses: [], hosts: {} })
  }
  let nextSlot = 1
  return [...byName.values()].map(site => {
    const counts = clusters.map(c => c.members.filter(m => siteOf(m) === site.name).length)
    const placed = { ...site, firstSlot: nextSlot, slots: Math.max(1, ...counts) }
    nextSlot += placed.slots
    return placed
  })
}

const siteColumns = site => ({ gridColumn: `${site.firstSlot} / span ${site.slots}` })

// describeMember returns the tone and the label of a member. A member is never shown as working
// while its site is down, or while the data may be outdated.
function describeMember(member, site) {
  const role = member.role === 'absent' ? 'not reporting' : member.role
  if (isOutdated()) return { tone: 'idle', label: `last known: ${role}` }
  if (member.host_status === 'fence-lost') return { tone: 'bad', label: 'fenced, might still write' }
  if (member.host_status === 'fenced') return { tone: 'bad', label: 'fenced' }
  if (site.down || member.host_status === 'unreachable') {
    return { tone: 'bad', label: member.role === 'primary' ? 'primary, unreachable' : 'unreachable' }
  }
  if (member.role === 'absent') return { tone: 'bad', label: role }
  if (!member.ready) {
    return acceptsWrites(member)
      ? { tone: 'bad', label: `${role}, not ready` }
      : { tone: 'warn', label: 'replica, not promotable' }
  }
  return { tone: 'good', label: role }
}

// Selectable links a site or a host to the simulation of its failure. Without a name, it is plain.
function Selectable({ kind, name, simulation, class: className, style, children }) {
  if (!name) return html`<div class=${className} style=${style}>${children}</div>`
  const component = `${kind}:${name}`
  const isLost = simulation.lost.includes(component)
  return html`<a class=${className} style=${style} href=${simulation.toggleURL(component)} aria-current=${isLost || null}
    title=${isLost ? `Stop simulating the loss of ${kind} ${name}` : `Simulate the loss of ${kind} ${name}`}>${children}</a>`
}

function SiteHeader({ site, simulation }) {
  const { up = 0, ...others } = site.hosts
  const total = Object.values(others).reduce((sum, n) => sum + n, up)
  const renderWitness = name => {
    const witness = store.witnesses.find(w => w.name === name)
    const status = !witness?.alive ? 'unreachable' : witness.impaired ? 'unhealthy' : 'up'
    const tone = { up: 'good', unhealthy: 'warn', unreachable: 'bad' }[status]
    return witness && html`<${Status} tone=${tone}>witness ${name}${status !== 'up' && ` ${status}`}<//>`
  }
  return html`<${Selectable} class="site-header" style=${siteColumns(site)} kind="site" name=${site.name} simulation=${simulation}>
    <b><${Icon} name="site" />${site.name || 'No site'}</b>
    ${site.down && html`<strong class="flag bad">Site down</strong>`}
    ${simulation.lost.includes(`site:${site.name}`) && html`<strong class="flag simulated">Simulated loss</strong>`}
    ${site.witnesses.map(renderWitness)}
    ${total > 0 && !site.down && !isOutdated() && html`<small>${up} of ${formatCount(total, 'host')} up</small>`}
  <//>`
}

function MemberNode({ member, routes, impact, simulation }) {
  const isLost = [`site:${member.site}`, `host:${member.host}`].some(c => simulation.lost.includes(c))
  const wouldBePromoted = impact?.outcome === 'fails-over' && impact.candidates?.includes(member.name)
  const ownRoutes = routes.filter(route => route.member === member.name)
  const className = ['node', member.tone, acceptsWrites(member) && 'writer', isLost && 'lost'].filter(Boolean).join(' ')
  const isReached = member.tone !== 'bad' && !ownRoutes.some(route => route.failed)
  return html`
    ${
      ownRoutes.length > 0 &&
      html`<span class="clients ${isReached ? '' : 'broken'}" style=${{ gridColumn: member.slot }}>
        ${isReached ? 'clients' : 'clients still sent here'} (${[...new Set(ownRoutes.map(r => routeLabels[r.method]))].join(', ')})</span>`
    }
    <${Selectable} class=${className} style=${{ gridColumn: member.slot }} kind="host" name=${member.host} simulation=${simulation}>
      <b>${member.name}${member.host && member.host !== member.name && html` <small>on ${member.host}</small>`}</b>
      <${Status} tone=${member.tone}>${member.label}<//>
      ${isLost && html`<strong class="flag simulated">Simulated loss</strong>`}
      ${wouldBePromoted && html`<strong class="flag busy">${impact.candidates.length > 1 ? 'May be promoted' : 'Would be promoted'}</strong>`}
    <//>`
}

// describeLink returns the class and the label of the arrow from the primary to another member.
function describeLink(primary, member, lagUnit) {
  if (isOutdated()) return { style: 'unknown', label: 'unknown' }
  if ([primary, member].some(m => m.host_status === 'fenced')) return { style: 'broken', label: 'not replicating' }
  // Members that the witnesses cannot reach may still reach each other.
  if (primary.tone === 'bad' || member.tone === 'bad') return { style: 'broken', label: 'replication unknown' }
  if (acceptsWrites(member)) return { style: 'sync', label: 'both active' }
  if (!member.mode) return { style: 'unknown', label: 'standby' }
  const lag = member.lag == null ? 'lag unknown' : `lag ${formatAmount(member.lag, lagUnit)}`
  return { style: member.ready ? member.mode : 'lagging', label: `${member.mode} · ${lag}` }
}

// renderLink draws an arrow in its own lane below the members. The arrow spans the slots of both
// members, less half a slot at each end.
function renderLink(primary, member, lane, lagUnit) {
  const { style, label } = describeLink(primary, member, lagUnit)
  const span = Math.abs(primary.slot - member.slot) + 1
  const position = {
    gridColumn: `${Math.min(primary.slot, member.slot)} / span ${span}`,
    gridRow: `4 / span ${lane + 1}`,
    marginInline: `${50 / span}%`,
  }
  return html`<div key=${member.name} class="link ${style} ${member.slot > primary.slot ? 'to-right' : 'to-left'}" style=${position}>
    <span><span class="unseen">${primary.name} to ${member.name}: </span>${label}</span>
  </div>`
}

function renderImpact(impact) {
  const duration = impact.seconds > 0 ? `, about ${formatDuration(Math.max(1, Math.round(impact.seconds)))}` : ''
  const caveat = impact.assumption
    ? ' (assumes that the old primary stops)'
    : impact.untested
      ? ' (untested fence device)'
      : ''
  const dataLoss = impact.outcome === 'fails-over' && `Data loss: ${impact.data_loss.text}`
  return html`<span class="prediction">
    <${Status} status=${impact.outcome}>${outcomeLabels[impact.outcome]}${duration}${caveat}<//> ${dataLoss}</span>`
}

function ClusterRow({ cluster, sites, simulation }) {
  const members = sites.flatMap(site =>
    cluster.members
      .filter(m => siteOf(m) === site.name)
      .map((m, i) => ({ ...m, ...describeMember(m, site), slot: site.firstSlot + i })),
  )
  const primary = members.find(m => m.role === 'primary')
  const others = primary ? members.filter(m => m !== primary) : []
  // Shorter arrows get the upper lanes, so that no two arrows cross.
  others.sort((a, b) => Math.abs(a.slot - primary.slot) - Math.abs(b.slot - primary.slot))
  const impact = simulation.result?.clusters.find(i => i.component === `cluster:${cluster.name}`)
  return html`<li class="lane">
    <div class="lane-title">
      <b>${clusterLink(cluster.name)}</b>
      ${!isOutdated() && renderStatus(cluster.status)}
      ${impact ? renderImpact(impact) : simulation.result && html`<span class="prediction">would be unaffected</span>`}
      <small>${cluster.routes.map(route => (route.member ? route.name : `${route.name} (no primary)`)).join(', ')}</small>
    </div>
    ${members.map(
      m =>
        html`<${MemberNode} key=${m.name} member=${m} routes=${cluster.routes} impact=${impact} simulation=${simulation} />`,
    )}
    ${others.map((m, lane) => renderLink(primary, m, lane, cluster.lag_unit))}
  </li>`
}

// Diagram draws the sites and clusters of a replication map. simulation comes from useSimulation.
export function Diagram({ map, simulation }) {
  const sites = assignSlots(map)
  const slots = sites.reduce((sum, site) => sum + site.slots, 0)
  const backgroundOf = site => (site.down ? 'down' : simulation.lost.includes(`site:${site.name}`) ? 'lost' : '')
  return html`<div class="scroller" tabindex="0" role="group" aria-label="Diagram of the sites and clusters">
    <div class="diagram" style=${{ '--slots': `${slots}` }}>
      <div class="site-columns">${sites.map(site => html`<div class=${backgroundOf(site)} style=${siteColumns(site)}></div>`)}</div>
      <div class="site-headers">${sites.map(site => html`<${SiteHeader} key=${site.name} site=${site} simulation=${simulation} />`)}</div>
      <ul>${map.clusters.map(c => html`<${ClusterRow} key=${c.name} cluster=${c} sites=${sites} simulation=${simulation} />`)}</ul>
    </div>
  </div>`
}

// useSimulation predicts the loss of the sites and hosts that are selected in the URL. It returns:
//   lost                  The selected components, as KIND:NAME.
//   response, result      The response of the what-if analysis, and its body.
//   toggleURL(component)  The URL that selects or deselects a component, on the screen at path.
export function useSimulation(path, params) {
  const lost = lostComponents(params)
  const { response } = usePolled({ response: lost.length > 0 && whatIfPath(lost) }, 30)
  function toggleURL(component) {
    const changed = new URLSearchParams(params)
    changed.delete('lose')
    const selection = lost.includes(component) ? lost.filter(c => c !== component) : [...lost, component]
    for (const selected of selection) changed.append('lose', selected)
    return `#${path}?${changed}`
  }
  return { lost, response, result: bodyOf(response), toggleURL }
}

// SimulationSummary explains how to start a simulation, or shows the result of the current one.
export function SimulationSummary({ simulation: { lost, response } }) {
  if (!lost.length)
    return html`<p class="muted">Click a site or a host in the diagram to see what would happen if it failed.</p>`
  const renderServices = ({ services }) => {
    const affected = services.filter(s => s.outcome !== 'unaffected')
    const renderService = s => html`${serviceLink(splitComponent(s.component)[1])} (${outcomeLabels[s.outcome]})`
    return affected.length > 0 && html`<p>Services: ${joinFirst(affected, renderService, 10)}</p>`
  }
  return html`<div class="simulation">
    <h3>Simulation: loss of ${lost.map(c => splitComponent(c).join(' ')).join(' and ')}</h3>
    <div role="status"><${Loaded} response=${response}>${result => html`<p>${result.summary}</p>${renderServices(result)}`}<//></div>
    <div class="row">
      <a class="button" href=${whatIfURL(lost)}>Show the full prediction</a>
      <button type="button" onClick=${() => setParams({ lose: null })}>End the simulation</button>
    </div>
  </div>`
}
