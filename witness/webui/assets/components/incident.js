// This module renders the incidents from GET /v1/incidents. A card answers three questions in this
// order: what is broken, what the witnesses are doing, and what the operator has to do.

import { acknowledgeButton, confirmOffButton, hostToConfirm } from '../actions/cluster.js'
import { approvalButtons } from '../actions/plan.js'
import { url } from '../core/api.js'
import {
  capitalize,
  commandLine,
  formatAge,
  formatCount,
  formatDuration,
  splitSummary,
  toSentenceCase,
} from '../core/format.js'
import { html, joinFirst, joinWithCommas, link } from '../core/html.js'
import { isOutdated, store } from '../core/store.js'
import { Command, clusterLink, renderNextSteps, serviceLink } from './layout.js'
import { describeCompletedRun, FailoverProgress, hasFormerPrimary } from './progress.js'
import { Icon, renderStatus, Status, toneOf } from './status.js'

const maxServicesPerGroup = 6

// servesClients reports whether a cluster or a service with this status is known to be running.
export const servesClients = status => ['up', 'protected', 'partial', 'unfenced', 'unprotected'].includes(status)

// isRunning reports whether a cluster with this health is known to be running. A corosync cluster
// without the vote has the status "unprotected" even if none of its nodes has ever connected.
export const isRunning = health => servesClients(health.status) && health.cause !== 'no-vote'

// describeState returns one sentence about a cluster. It shortens the witness's explanation only
// where that is safe for every cause, so that clusters in the same situation can share one line.
function describeState({
  health,
  kind,
  primary,
  unobserved,
  no_replica_left: hasNoReplica,
  multi_primary: isMultiPrimary,
}) {
  if (health.status === 'protected' || health.status === 'partial') return 'Running.'
  // The field "primary" of a corosync cluster names the nodes that have the vote.
  const hasOnePrimary = kind !== 'corosync' && !isMultiPrimary && primary
  if (hasNoReplica && health.cause === 'no-candidate') return 'Running, but no replica is left for a failover.'
  if (hasOnePrimary && health.cause === 'fencing-unconfirmed') {
    return `Failover is blocked, because ${primary} cannot be fenced and may still accept writes.`
  }
  // During a site failure, the state of the cluster follows a sentence that only names the site.
  const { summary } = splitSummary(health.reason?.replace(/^site \S+ is unreachable\. Failover status: /, ''))
  return unobserved ? `${summary} The witnesses cannot tell whether the cluster is still running.` : summary
}

const describeCluster = cluster => [describeState(cluster), describeCompletedRun(cluster)].filter(Boolean).join(' ')

function renderClusters({ clusters, clusters_total: total }) {
  const groups = Map.groupBy(clusters, c => `${c.health.status} ${describeCluster(c)}`)
  const renderGroup = group => {
    const [first] = group
    const timeline =
      first.run && group.length === 1 && link(url`#/clusters/${first.name}/runs/${first.run.id}`, 'Timeline')
    return html`<li key=${first.name}>
      <span><b>${joinWithCommas(group.map(c => clusterLink(c.name)))}</b> ${renderStatus(first.health.status)}</span>
      <div>${describeCluster(first)} ${timeline}<${FailoverProgress} cluster=${first} /></div>
    </li>`
  }
  return html`<ul class="affected">${[...groups.values()].map(renderGroup)}</ul>
    ${total > clusters.length && html`<p>${link('#/clusters', `${formatCount(total - clusters.length, 'more cluster is', 'more clusters are')} affected`)}</p>`}`
}

// renderServices lists the affected services, with those that are interrupted first.
function renderServices(names, statuses) {
  const labelOf = name => {
    const status = isOutdated() ? 'unknown' : statuses.get(name)
    if (status === 'down') return 'Down'
    if (status === 'failover') return 'Failing over'
    return servesClients(status) ? 'Still running' : 'May be affected'
  }
  const groups = Object.groupBy(names, labelOf)
  return Object.entries({ Down: 'bad', 'Failing over': 'bad', 'May be affected': 'warn', 'Still running': 'good' }).map(
    ([label, tone]) =>
      groups[label] &&
      html`<p><${Status} tone=${tone}>${label}<//> ${joinFirst(groups[label], serviceLink, maxServicesPerGroup)}</p>`,
  )
}

const availabilityKinds = [
  'site-down',
  'host-down',
  'cluster-down',
  'failover',
  'suspect',
  'unprotected',
  'no-primary-yet',
]

// isAboutAvailability reports whether an incident explains the status of its clusters. Any other
// incident must not repeat that status or its next steps.
const isAboutAvailability = incident => availabilityKinds.includes(incident.kind)

// chooseAdvice returns what the operator should do: an optional text, the steps that the witness
// recommends for the least healthy cluster, and an optional button. It never reorders those steps,
// because an earlier step can be the one that saves the data.
function chooseAdvice(incident) {
  const [worst] = isAboutAvailability(incident) ? incident.clusters : []
  const isHostOrSite = incident.site || incident.host
  if (worst?.health.status === 'down') return adviseOnOutage(worst, incident.clusters)
  if (worst?.health.status === 'failover') {
    const change = worst.run?.kind === 'switchover' ? 'switchover' : 'failover'
    return { text: `Wait for the ${change}, which continues automatically.`, steps: [] }
  }
  const clusterSteps = isHostOrSite && incident.clusters.find(c => c.health.next_steps)?.health.next_steps
  const steps = (clusterSteps || incident.conditions.find(c => c.next_steps)?.next_steps) ?? []
  if (worst?.health.status === 'suspect' && !worst.health.next_steps) {
    return {
      text: `The witnesses have not decided on a failover yet. Meanwhile, check whether the primary of ${worst.name} is running and reachable.`,
      steps: [],
    }
  }
  const areAllRunning = worst && incident.clusters.every(c => isRunning(c.health) && !c.unobserved)
  if (!isHostOrSite || !areAllRunning) return { steps }
  // The witnesses do not see whether Pacemaker has started the resources of a corosync cluster.
  const knownCount = isOutdated() ? 0 : incident.clusters.filter(c => c.kind !== 'corosync').length
  const text =
    knownCount === incident.clusters_total && 'Every affected cluster has a primary, so no manual failover is needed.'
  return { text, steps: incident.site ? listSiteSteps(incident) : steps }
}

// listSiteSteps returns the steps that restore a site. A former primary rejoins as soon as its site is
// back, so the steps that isolate it and save its data must come first.
function listSiteSteps({ site, clusters, clusters_total: total }) {
  const failedOver = clusters.filter(hasFormerPrimary)
  const unconfirmed = failedOver.filter(c => ['assumed', 'unfenced'].includes(c.evidence)).map(c => c.run.from)
  const mayHaveFormerPrimary = failedOver.length > 0 || total > clusters.length
  return [
    unconfirmed.length > 0 &&
      `An unfenced former primary (${unconfirmed.join(', ')}) could cause split-brain. Have someone at site ${site} block client connections to each one until it has rejoined as a replica.`,
    mayHaveFormerPrimary &&
      'If you need the unreplicated writes, have someone at the site copy the data of each former primary. Those writes can be discarded when the host rejoins.',
    `Restore the power or the network of site ${site}.`,
    'Check this page again. If a host does not rejoin, the page shows the next steps.',
  ]
    .filter(Boolean)
    .map(text => ({ text }))
}

// describeImpact returns the impact of an incident that does not list its clusters.
function describeImpact({ kind, conditions: [first] }) {
  // The condition's own text would repeat the title. Its member may also be the primary again by now.
  if (kind === 'data-possibly-lost') return 'Writes from just before an earlier failure may not have been replicated.'
  return toSentenceCase(splitSummary(first.text).summary)
}

// adviseOnOutage returns the steps for a cluster that is down. A button replaces the command that
// confirms a power-off.
function adviseOnOutage(cluster, affected) {
  const steps = cluster.health.next_steps ?? []
  const others = affected.filter(c => c !== cluster && c.health.status === 'down')
  const text = others.length > 0 && `These steps are for ${cluster.name}. The other clusters have their own steps.`
  const confirmation = steps.find(hostToConfirm)
  const button = confirmation && confirmOffButton(confirmation, cluster, 'danger')
  if (!button) return { text, steps }
  return { text, steps: [...steps.slice(0, steps.indexOf(confirmation)), { text: confirmation.text }], button }
}

// renderAdviceSteps numbers the steps if there are several. A step without a text continues the previous one.
function renderAdviceSteps(steps) {
  const groups = []
  for (const step of steps) {
    if (step.text || !groups.length) groups.push([])
    groups.at(-1).push(step)
  }
  if (groups.length < 2) return renderNextSteps(steps)
  return html`<ol>${groups.map(group => html`<li>${renderNextSteps(group)}</li>`)}</ol>`
}

// describeTitle adds the clusters that are down to the cause, because they matter most.
function describeTitle({ title, site, host, clusters, clusters_total: total }) {
  const down = clusters.filter(c => c.health.status === 'down')
  if (!(site || host) || !down.length) return title
  if (down.length === 1) return `${title}, and ${down[0].name} is down`
  return `${title}, and ${down.length === clusters.length && total > down.length ? 'at least ' : ''}${down.length} clusters are down`
}

// renderDetails has the complete messages, including raw errors, and all next steps.
const renderDetails = ({ conditions, conditions_total: total }) => html`
  <details><summary>Technical details</summary>
    <ul class="list">${conditions.map(renderCondition)}</ul>
    ${total > conditions.length && html`<p>To list ${formatCount(total - conditions.length, 'more problem')}, run <code>witnessctl doctor</code>.</p>`}
  </details>`

// renderCondition renders one problem with its complete message and its next steps.
export const renderCondition = c => html`<li key=${c.kind + c.subject}>
  ${renderStatus(c.severity)} ${c.cluster && html`<b>${clusterLink(c.cluster)}</b>`} ${c.text}
  ${c.if_ignored && html`<div class="muted">If no action is taken: ${c.if_ignored}.</div>`}
  ${renderNextSteps(c.next_steps)}
</li>`

function renderActions(incident, advice) {
  const unacknowledged = incident.alerts.filter(alert => !alert.acknowledged_by)
  const mainAction =
    advice.button ||
    (incident.kind.startsWith('change-') && html`<a class="button primary" href="#/changes">Show the changes</a>`)
  return html`<div class="row">
    ${mainAction}${acknowledgeButton(unacknowledged, mainAction ? null : 'primary')}
  </div>`
}

// IncidentFrame is the card of an incident or of a pending approval.
export const IncidentFrame = ({ title, tone, note, children }) => html`
  <article class="incident ${tone}">
    <header><h2><${Icon} name=${tone} />${title}</h2><small>${note}</small></header>
    ${children}
  </article>`

// Incident renders one incident. serviceStatuses maps the name of each service to its status.
export function Incident({ incident, serviceStatuses }) {
  const advice = incident.kind === 'no-quorum' ? quorumAdvice() : chooseAdvice(incident)
  const isInterrupted = isAboutAvailability(incident) && incident.clusters.some(c => toneOf(c.health.status) === 'bad')
  const tone = incident.severity === 'critical' || isInterrupted ? 'bad' : 'warn'
  const acknowledgedBy = [...new Set(incident.alerts.map(alert => alert.acknowledged_by))]
  const isAcknowledged = acknowledgedBy.length > 0 && acknowledgedBy.every(Boolean)
  const note = [
    incident.severity,
    incident.since && `started ${formatAge(incident.since)} ago`,
    isAcknowledged && `alert acknowledged by ${acknowledgedBy.join(', ')}`,
  ]
    .filter(Boolean)
    .join(' · ')
  const hasAdvice = advice.text || advice.steps.length > 0
  return html`<${IncidentFrame} title=${advice.title ?? describeTitle(incident)} tone=${tone} note=${note}>
    <div class="incident-body">
      <div>
        <h3>Impact</h3>
        ${isAboutAvailability(incident) && incident.clusters.length > 0 ? renderClusters(incident) : html`<p>${advice.impact ?? describeImpact(incident)}</p>`}
        ${renderClusterNames('Clusters without failsafe mode', incident.without_failsafe)}
        ${renderClusterNames('Clusters with failsafe mode', incident.with_failsafe)}
        ${incident.with_failsafe && html`<p>In failsafe mode, a primary keeps running only while it reaches all its replicas.</p>`}
        ${isAboutAvailability(incident) && incident.services.length > 0 && html`<h3>Services</h3>${renderServices(incident.services, serviceStatuses)}`}
      </div>
      <div class="advice">
        <h3>What to do</h3>
        ${advice.text && html`<p>${advice.text}</p>`}
        ${renderAdviceSteps(advice.steps)}
        ${!hasAdvice && html`<p>Read the runbook:</p><${Command}>${commandLine('explain', incident.kind)}<//>`}
        ${renderActions(incident, advice)}
      </div>
    </div>
    ${renderDetails(incident)}
  <//>`
}

// renderClusterNames renders a shortened list of clusters from a witness that has no quorum.
function renderClusterNames(label, list) {
  if (!list) return null
  const others = list.total - list.names.length
  return html`<p><b>${label}</b> (last known): ${joinWithCommas(list.names.map(clusterLink))}${others > 0 && ` and ${others} more`}</p>`
}

// quorumAdvice describes a lost quorum. This witness cannot tell whether the others are down, or
// whether it is the one that is cut off and they still form a quorum.
function quorumAdvice() {
  const missing = store.witnesses.filter(w => !w.alive).map(w => w.name)
  const names = missing.length ? missing.join(' and ') : 'the other witnesses'
  return {
    title: `Witness ${store.meta.node} has lost the quorum`,
    impact: `Either ${names} ${missing.length === 1 ? 'is' : 'are'} down, or this witness is cut off. In the first case, no cluster can fail over, and primaries without failsafe mode can stop accepting writes. If only this witness is cut off, the others continue without it.`,
    steps: [],
    text: 'Open the web UI of another witness to find out which case applies. If none responds, start the witnesses that are down, or repair the network between them. Do not promote a replica manually.',
  }
}

// Approval renders a request or a plan step that waits for an approval.
export const Approval = ({ approval }) => html`
  <${IncidentFrame} title="Approval required" tone="warn" note=${[
    approval.by && `requested by ${approval.by}`,
    approval.seconds_left > 0 && `${formatDuration(Math.round(approval.seconds_left))} left`,
  ]
    .filter(Boolean)
    .join(' · ')}>
    <p>${link(approval.execution ? `#/executions/${approval.execution}` : `#/requests/${approval.request}`, capitalize(approval.text))}</p>
    <div class="row">${approvalButtons(approval)}</div>
  <//>`
