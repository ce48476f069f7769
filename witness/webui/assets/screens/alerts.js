// This module has the list of alerts, and the screen of one alert, to which notifications link.

import { acknowledgeButton } from '../actions/cluster.js'
import { renderCondition } from '../components/incident.js'
import { clusterLink, renderFacts, Section, Title } from '../components/layout.js'
import { Status } from '../components/status.js'
import { FilteredList, Table } from '../components/table.js'
import { url } from '../core/api.js'
import { commandLine, formatRequester, formatTime, splitSummary } from '../core/format.js'
import { html, joinFirst, link } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'
import { useState } from '../lib/hooks.js'

// A new stage means that the alert has got worse, which cancels an earlier acknowledgment.
const isAcknowledged = alert => alert.acknowledged?.notification >= alert.stages.at(-1).notification
const needsAcknowledgment = alert => !alert.resolved && !isAcknowledged(alert)

function stateOf(alert) {
  if (alert.resolved) return 'resolved'
  return isAcknowledged(alert) ? 'acknowledged' : 'unacknowledged'
}

const statesInOrder = ['unacknowledged', 'acknowledged', 'resolved']
const compareAlerts = (a, b) => statesInOrder.indexOf(stateOf(a)) - statesInOrder.indexOf(stateOf(b)) || b.id - a.id

export function Alerts({ params }) {
  const { alerts } = useLive({ alerts: '/v1/alerts?all=true' })
  return html`
    <${Title} text="Alerts" />
    <${Section} title="Open and resolved alerts" response=${alerts} command="witnessctl alert list --all">${body => html`
      <${FilteredList} params=${params} rows=${body.alerts.toSorted(compareAlerts)} empty="No alert has been raised. The witnesses raise alerts only if a receiver is configured."
        searchText=${a => [a.id, a.root, a.clusters, a.conditions.map(c => c.text)]}
        filters=${{ State: stateOf, Severity: a => a.severity, Kind: a => a.conditions[0].kind }}>${rows => html`
        <${Table} rows=${rows} id=${a => a.id} columns=${{
          Alert: a => html`${link(`#/alerts/${a.id}`, splitSummary(a.conditions[0].text).summary)}`,
          Severity: a => html`<${Status} status=${a.severity} tone=${a.resolved ? 'idle' : undefined} />`,
          State: a =>
            html`${stateOf(a)} ${stateOf(a) === 'acknowledged' && html`<small>by ${a.acknowledged.who.by || a.acknowledged.who.principal}</small>`}`,
          Clusters: a => joinFirst(a.clusters, clusterLink, 3),
          Started: a => html`<time>${formatTime(a.since)}</time>`,
          Actions: a => needsAcknowledgment(a) && acknowledgeButton([a]),
        }} />`}<//>`}<//>`
}

// renderRunbook renders the Markdown of a runbook, which has only paragraphs and inline code.
const renderRunbook = text =>
  text
    .split('\n')
    .slice(1)
    .filter(Boolean)
    .map(line => {
      const parts = line.replace(/^- /, '').split('`')
      return html`<p>${parts.map((part, i) => (i % 2 ? html`<code>${part}</code>` : part))}</p>`
    })

export function Alert({ names: [id] }) {
  const [kind, setKind] = useState()
  const { response, runbook } = useLive({ response: `/v1/alerts/${id}`, runbook: kind && url`/v1/runbooks/${kind}` })
  const alert = bodyOf(response)?.alert
  const firstKind = alert?.conditions?.[0]?.kind
  if (firstKind !== kind) setKind(firstKind)
  return html`
    <${Title} text="Alert ${id}" status=${alert && (alert.resolved ? 'resolved' : alert.severity)}>
      ${alert && needsAcknowledgment(alert) && acknowledgeButton([alert], 'primary')}
    <//>
    <${Section} title="Problem" response=${response} command=${commandLine('alert', 'show', id)}>${() => html`
      ${renderFacts({
        Started: formatTime(alert.since),
        Resolved: formatTime(alert.resolved),
        Clusters: joinFirst(alert.clusters, clusterLink, 50),
        'Acknowledged by': isAcknowledged(alert) ? formatRequester(alert.acknowledged.who) : 'not acknowledged',
      })}
      <ul class="list">${alert.conditions?.map(renderCondition)}</ul>
      <${Table} rows=${alert.deliveries} columns=${{
        Receiver: d => d.receiver,
        'First notified': d => formatTime(d.first_delivered_at) || 'not yet',
      }} />`}<//>
    ${runbook && html`<${Section} title="Runbook" response=${runbook}>${renderRunbook}<//>`}`
}
