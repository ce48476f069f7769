// This module has the start screen. It shows the incidents first, and then a summary of everything else.

import { Diagram, useSimulation } from '../components/diagram.js'
import { Approval, Incident, IncidentFrame, renderCondition, servesClients } from '../components/incident.js'
import { Loaded, Section, Title } from '../components/layout.js'
import { SetupChecklist } from '../components/setup.js'
import {
  healthStatuses,
  Icon,
  objectivesResult,
  renderStatus,
  Status,
  toneOf,
  worstFirst,
  worstTone,
} from '../components/status.js'
import { Shortened } from '../components/table.js'
import { url, withQuery } from '../core/api.js'
import { capitalize, formatCount, formatObjectives, splitSummary } from '../core/format.js'
import { html, link } from '../core/html.js'
import { bodyOf, useLive, usePolled } from '../core/live.js'
import { hasPermission, isOutdated, store } from '../core/store.js'

const diagramClusters = 6
const maxIncidentCards = 5
const maxServicesPerTier = 12

// Tile is one figure of the summary, which links to the details.
const Tile = ({ to, icon, label, value, tone, detail }) => html`
  <a class="tile ${tone}" href=${to}>
    <span><${Icon} name=${icon} />${label}</span><b>${value}</b><small>${detail}</small>
  </a>`

const unknownTile = { value: 'Unknown', tone: 'idle', detail: 'no current data' }

const sum = numbers => numbers.reduce((total, n) => total + n, 0)

function countBy(values) {
  const counts = {}
  for (const value of values) counts[value] = (counts[value] ?? 0) + 1
  return counts
}

// describeCounts returns the properties of a tile for the number of objects in each health status.
function describeCounts(counts) {
  const statuses = Object.keys(counts).sort((a, b) => healthStatuses.indexOf(a) - healthStatuses.indexOf(b))
  if (!statuses.length) return { value: 'None', tone: 'idle', detail: 'not configured' }
  if (isOutdated()) return unknownTile
  return {
    value: `${sum(statuses.filter(servesClients).map(s => counts[s]))} of ${sum(Object.values(counts))} up`,
    tone: worstTone(statuses),
    detail: statuses.map(status => `${counts[status]}\xa0${status}`).join(', '),
  }
}

function describeSites(sites) {
  const named = sites.filter(site => site.name)
  const down = named.filter(site => site.down).map(site => site.name)
  if (!named.length) return { value: 'None', tone: 'idle', detail: 'not configured' }
  if (isOutdated()) return unknownTile
  const isAlive = name => store.witnesses.some(w => w.name === name && w.alive)
  const upCount = named.filter(site => !site.down && (site.hosts.up > 0 || site.witnesses.some(isAlive))).length
  const value = `${upCount} of ${named.length} up`
  if (down.length) return { value, tone: 'bad', detail: `${down.join(', ')} down` }
  return upCount < named.length
    ? { value, tone: 'warn', detail: 'others unknown' }
    : { value, tone: 'good', detail: 'all responding' }
}

function describeWitnesses({ witnesses, leader, read_only: hasNoQuorum }) {
  if (store.isDisconnected) return unknownTile
  const upCount = witnesses.filter(w => w.alive && !w.impaired).length
  const value = `${upCount} of ${witnesses.length} up`
  if (hasNoQuorum) return { value: `${upCount} reachable`, tone: 'bad', detail: 'no quorum' }
  return { value, tone: upCount === witnesses.length ? 'good' : 'warn', detail: `quorum, leader ${leader}` }
}

function describeAlerts({ alerts, alerts_total: total }, incidents) {
  if (isOutdated() || !incidents) return unknownTile
  if (!incidents.has_receivers && !total) return { value: 'Off', tone: 'warn', detail: 'no receiver is configured' }
  const unacknowledged = alerts.filter(alert => !alert.acknowledged_by).length
  const isLowerBound = unacknowledged === alerts.length && total > alerts.length
  return {
    value: `${total} open`,
    tone: total ? worstTone(alerts.map(alert => alert.severity)) : 'idle',
    detail: `${isLowerBound ? 'at least ' : ''}${unacknowledged} unacknowledged`,
  }
}

function describeObjectives(availability) {
  if (isOutdated()) return unknownTile
  const results = availability?.services.map(objectivesResult).filter(result => result !== 'no-objective') ?? []
  if (!results.length) return { value: 'Unknown', tone: 'idle', detail: 'not measured' }
  const { met = 0, missed = 0 } = countBy(results)
  const undetermined = results.length - met - missed
  return {
    value: missed ? `${missed} missed` : undetermined ? 'Unknown' : `${met} met`,
    tone: missed ? 'bad' : undetermined ? 'idle' : 'good',
    detail: `this month: ${met}\xa0met, ${undetermined}\xa0unknown`,
  }
}

const renderTiles = ({ overview, incidents, services, sites, availability }) => html`<div class="tiles">
  ${services && html`<${Tile} to="#/services" icon="service" label="Services" ...${describeCounts(countBy(services.map(s => s.status)))} />`}
  <${Tile} to="#/clusters" icon="database" label="Clusters" ...${incidents ? describeCounts(correctClusterCounts(overview.status_counts, incidents)) : unknownTile} />
  ${sites && html`<${Tile} to="#/topology" icon="site" label="Sites" ...${describeSites(sites)} />`}
  <${Tile} to="#/witnesses" icon="witness" label="Witnesses" ...${describeWitnesses(overview)} />
  <${Tile} to="#/alerts" icon="alert" label="Alerts" ...${describeAlerts(overview, incidents)} />
  <${Tile} to="#/services" icon="target" label="Objectives" ...${describeObjectives(availability)} />
</div>`

// renderTiers lists the services of each tier. Tiers with a shorter RTO come first.
function renderTiers(services, availability) {
  const missed = new Set(availability?.services.filter(l => objectivesResult(l) === 'missed').map(l => l.service))
  const shortestRTO = group => Math.min(...group.map(s => s.rto ?? Number.MAX_VALUE))
  const tiers = [...Map.groupBy(services, s => s.tier ?? '')].sort(([, a], [, b]) => shortestRTO(a) - shortestRTO(b))
  const renderService =
    s => html`<li key=${s.name}><a class="chip ${isOutdated() ? 'idle' : toneOf(s.status)}" href=${url`#/services/${s.name}`}>
    <b>${s.name}</b>${renderStatus(isOutdated() ? 'unknown' : s.status)}
    ${missed.has(s.name) && html`<${Status} tone="bad">objective missed<//>`}
    <small>${formatObjectives(s)}</small>
  </a></li>`
  return tiers.map(
    ([tier, group]) => html`<div class="tier" key=${tier}>
      <h3>${tier || 'No tier'}</h3>
      <ul>${worstFirst(group, s => [s.status])
        .slice(0, maxServicesPerTier)
        .map(renderService)}
        ${group.length > maxServicesPerTier && html`<li>${link(withQuery('#/services', { tier }), `Show all ${group.length}`)}</li>`}</ul>
    </div>`,
  )
}

// renderActivities lists the plans and changes of primary that no incident card shows already.
function renderActivities({ running, running_total: total }, incidents) {
  const shown = new Set(incidents.flatMap(incident => incident.clusters.filter(c => c.run).map(c => c.name)))
  const activities = running.filter(r => !r.paused && !shown.has(r.cluster))
  const renderActivity = r => {
    const to = r.execution ? `#/executions/${r.execution}` : url`#/clusters/${r.cluster}/runs/${r.run}`
    return html`<li>${link(to, capitalize(splitSummary(r.text).summary))}</li>`
  }
  return (
    activities.length > 0 &&
    html`<section class="toned busy"><div class="heading"><h2>In progress</h2></div>
      <ul class="list">${activities.map(renderActivity)}</ul>
      ${activities.some(r => r.execution) && html`<p>A recovery plan continues automatically, unless a step needs an approval or an acknowledgment.</p>`}
      ${total > running.length && html`<p>${link('#/timeline', `Show all ${total}`)}</p>`}</section>`
  )
}

const renderPausedPlan = ({ execution, text }) => html`
  <${IncidentFrame} key=${execution} title="A recovery plan is paused" tone="warn">
    <p>${capitalize(text)}.</p>
    <div class="row"><a class="button primary" href="#/executions/${execution}">Resume or abort</a></div>
  <//>`

// renderAllClear says that nothing is wrong, and how far the clusters are protected.
function renderAllClear({ status_counts: counts }, hasReceivers) {
  const total = sum(Object.values(counts))
  const others = total - (counts.protected ?? 0)
  return html`<${IncidentFrame} title="No failure is detected" tone=${others ? 'idle' : 'good'}>
    <p>${
      others
        ? html`${link('#/clusters', `${others} of ${formatCount(total, 'cluster')}`)} ${others === 1 ? 'is' : 'are'} not fully protected. See the ${link('#/setup', 'setup checklist')}.`
        : 'Every cluster is running, and would fail over automatically if its primary failed.'
    }</p>
    ${!hasReceivers && html`<p>No operator would be notified of a failure, because no alert receiver is configured.</p>`}
  <//>`
}

function renderAttention(overview, { incidents, total, has_receivers: hasReceivers }, services) {
  const serviceStatuses = new Map(services?.map(s => [s.name, s.status]))
  const paused = overview.running.filter(r => r.paused)
  const hasClusters = Object.keys(overview.status_counts).length > 0
  const isHealthy = Object.keys(overview.status_counts).every(s => ['protected', 'partial', 'unfenced'].includes(s))
  const isQuiet = isHealthy && total + paused.length + overview.pending_approvals.length === 0
  return html`
    ${isQuiet && hasClusters && !isOutdated() && renderAllClear(overview, hasReceivers)}
    ${overview.pending_approvals.map(a => html`<${Approval} key=${`${a.execution} ${a.step} ${a.request}`} approval=${a} />`)}
    <${Shortened} rows=${incidents} limit=${maxIncidentCards}>${rows =>
      rows.map(
        incident => html`<${Incident} key=${incident.id} incident=${incident} serviceStatuses=${serviceStatuses} />`,
      )}<//>
    ${total > incidents.length && html`<p>To list ${formatCount(total - incidents.length, 'more incident')}, run <code>witnessctl doctor</code>.</p>`}
    ${paused.map(renderPausedPlan)}
    ${!isOutdated() && renderActivities(overview, incidents)}`
}

// correctServiceStatus marks a service as unknown if it depends on a cluster that may not be running.
function correctServiceStatus(service, { unobserved_services: unobserved }) {
  return servesClients(service.status) && unobserved.includes(service.name)
    ? { ...service, status: 'unknown' }
    : service
}

// correctClusterCounts counts the clusters that may not be running as unknown.
function correctClusterCounts(counts, { unobserved_clusters: unknown }) {
  const corrected = { ...counts, unprotected: (counts.unprotected ?? 0) - unknown, unknown }
  return Object.fromEntries(Object.entries(corrected).filter(([, n]) => n > 0))
}

export function Overview() {
  const responses = useLive({
    overview: '/v1/overview?limit=1',
    incidents: '/v1/incidents',
    map: `/v1/replication-map?limit=${diagramClusters}`,
    services: '/v1/services',
  })
  const overview = bodyOf(responses.overview)
  const incidents = bodyOf(responses.incidents)
  const services = incidents && bodyOf(responses.services)?.services.map(s => correctServiceStatus(s, incidents))
  const availability = bodyOf(usePolled({ availability: services?.length > 0 && '/v1/availability' }, 30).availability)
  const simulation = useSimulation('/topology', new URLSearchParams())
  const map = bodyOf(responses.map)
  if (!overview) return html`<${Title} text="Overview" /><${Loaded} response=${responses.overview} />`

  const clusterCount = sum(Object.values(overview.status_counts))
  const newClusterCount = overview.conditions.filter(c => c.kind === 'no-primary-yet').length
  const isFirstRun = clusterCount === newClusterCount && hasPermission('read') && !isOutdated()
  const inIncidents = new Set(incidents?.incidents.flatMap(incident => incident.conditions.map(c => c.subject)))
  const isLowPriority = c => c.severity === 'info' && !c.severe && c.kind !== 'approval-pending'
  const lowPriority = overview.conditions.filter(c => isLowPriority(c) && !inIncidents.has(c.subject))
  return html`
    <${Title} text="Overview" status=${isFirstRun || isOutdated() ? null : overview.health.status} />
    ${isFirstRun && html`<${SetupChecklist} overview=${overview} />`}
    <${Loaded} response=${responses.incidents}>${body => renderAttention(overview, body, services)}<//>
    ${renderTiles({ overview, incidents, services, sites: map?.sites, availability })}
    <${Section} title="Topology" response=${responses.map} command="witnessctl status --watch"
      controls=${map?.total > diagramClusters && link('#/topology', `Show all ${map.total} clusters`)}>${() =>
        html`<${Diagram} map=${map} simulation=${simulation} />`}<//>
    ${services?.length > 0 && html`<section><div class="heading"><h2>Services by tier</h2></div><div class="tiers">${renderTiers(services, availability)}</div></section>`}
    ${
      lowPriority.length > 0 &&
      html`<section><details><summary>${formatCount(lowPriority.length, 'low-priority item')}</summary>
        <ul class="list">${lowPriority.map(renderCondition)}</ul></details></section>`
    }`
}
