// This module has the screen of one cluster: its status, actions, topology and failover forecast.

import {
  confirmOffButton,
  failoverButton,
  hostToConfirm,
  maintenanceButton,
  switchoverButton,
} from '../actions/cluster.js'
import { Chart, periodEndingNow } from '../components/chart.js'
import { Diagram, SimulationSummary, useSimulation } from '../components/diagram.js'
import { servesClients } from '../components/incident.js'
import {
  Choice,
  Loaded,
  Reason,
  renderFacts,
  renderNextSteps,
  renderRules,
  Section,
  Title,
} from '../components/layout.js'
import { describeEvidence, FailoverProgress, Progress } from '../components/progress.js'
import { renderStatus, Status, toneOf } from '../components/status.js'
import { Table } from '../components/table.js'
import { url, withQuery } from '../core/api.js'
import { commandLine, formatAmount, formatDuration, formatRequester, toUnixSeconds } from '../core/format.js'
import { html, link } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'
import { setParams } from '../core/router.js'
import { ClusterData } from './cluster-data.js'
import { ClusterRouting } from './routing.js'
import { renderRuns } from './timeline.js'

const lagRanges = { 300: '5 minutes', 900: '15 minutes', 3600: '1 hour' }

export function Cluster({ names: [name], params }) {
  const path = url`/v1/clusters/${name}`
  const { overview, map, explain, lag, history } = useLive({
    overview: `${path}/overview`,
    map: withQuery('/v1/replication-map', { cluster: name }),
    explain: `${path}/explain`,
    lag: `${path}/lag`,
    history: `${path}/history`,
  })
  const simulation = useSimulation(url`/clusters/${name}`, params)
  const body = bodyOf(overview)
  if (!body) return html`<${Title} text=${name} /><${Loaded} response=${overview} />${renderHistory(name, history)}`
  const { cluster } = body
  return html`
    <${Title} text=${name} status=${cluster.health.status}>
      ${switchoverButton(body)}${failoverButton(body)}${maintenanceButton(body)}
    <//>
    ${renderHealth(overview, bodyOf(explain))}
    <${Section} title="Topology" response=${map} controls=${link(withQuery('#/infrastructure', { cluster: name }), 'Power and network')}>${diagram => html`
      <${SimulationSummary} simulation=${simulation} />
      <${Diagram} map=${diagram} simulation=${simulation} />`}<//>
    <div class="pair">${renderMembers(overview, bodyOf(lag)?.unit ?? '')}${renderLag(name, lag, params)}</div>
    ${renderForecast(overview)}
    <div class="pair">${renderFenceDevices(overview)}${renderDNSRecords(overview)}</div>
    ${body.service_addresses && html`<${ClusterRouting} name=${name} />`}
    <${ClusterData} name=${name} kind=${cluster.kind} />
    ${renderHistory(name, history)}`
}

// renderMaintenance shows which agents have applied the maintenance mode, because it is safe to stop
// a member only after its agent has.
const renderMaintenance = ({ maintenance, members }) => html`
  <p>Maintenance mode was started by ${formatRequester(maintenance)}</p>
  <${Progress} label="Progress of the maintenance mode" steps=${members.map(m =>
    m.maintenance
      ? { label: `Agent of ${m.name} paused`, tone: 'good' }
      : { label: `Waiting for the agent of ${m.name}…`, tone: 'busy' },
  )} />`

function renderHealth(overview, explanation) {
  const { cluster, lease } = overview.body
  const { name, health, run } = cluster
  const nextSteps = explanation?.next_steps ?? health.next_steps
  const renderStepWithButton = step =>
    html`${renderNextSteps([step])}${hostToConfirm(step) && confirmOffButton(step, overview.body, 'danger')}`
  const leaseLeft = lease?.seconds_left ? `, ${formatDuration(Math.round(lease.seconds_left))} left` : ''
  const primaryFor = cluster.primary_for ? ` (for ${formatDuration(Math.round(cluster.primary_for))})` : ''
  return html`<${Section} title="Status" response=${overview} tone=${toneOf(health.status)} command=${commandLine('cluster', 'explain', name)}>${() => html`
    <div class="lead"><${Reason} text=${health.reason} /></div>
    <${FailoverProgress} cluster=${cluster} />
    ${cluster.maintenance && renderMaintenance(cluster)}
    <div class="row">
      ${run && link(url`#/clusters/${name}/runs/${run.id}`, `Timeline of this ${run.kind}`)}
    </div>
    ${renderFacts({
      Primary: cluster.primary ? cluster.primary + primaryFor : 'none',
      'Epoch (promotion number)': `${cluster.epoch}`,
      Kind: cluster.kind,
      Lease: cluster.pending_fence ? 'expired or revoked' : lease && `TTL ${formatDuration(lease.ttl)}${leaseLeft}`,
      'Failsafe mode':
        cluster.failsafe && `${cluster.failsafe.available ? 'available' : 'unavailable'}: ${cluster.failsafe.reason}`,
    })}
    ${nextSteps?.length > 0 && html`<details open=${health.status === 'down'}><summary>Next steps</summary>${nextSteps.map(renderStepWithButton)}</details>`}
    <details><summary>Safety rules checked</summary><p>${explanation?.summary}</p>${renderRules(explanation?.findings)}</details>`}<//>`
}

const renderMembers = (overview, lagUnit) => html`
  <${Section} title="Members" response=${overview}>${({ cluster }) => html`
    <${Table} rows=${cluster.members} id=${m => m.name} columns=${{
      Member: m => html`${m.name} <small>${m.host && m.host !== m.name && `on ${m.host}`}</small>`,
      Role: m => m.role,
      State: m =>
        html`${renderStatus(m.fenced ? 'fenced' : m.ready ? 'ready' : 'ineligible')} ${m.ineligible_reason || m.state}`,
      Lag: m => m.role === 'replica' && m.lag != null && formatAmount(m.lag, lagUnit),
    }} />
    ${cluster.members.flatMap(m => (m.warnings ?? []).map(text => html`<p>${renderStatus('warning')} ${m.name}: ${text}</p>`))}`}<//>`

function renderLag(name, lag, params) {
  const range = Object.hasOwn(lagRanges, params.get('range')) ? params.get('range') : '900'
  const choice = html`<${Choice} label="Time range" options=${lagRanges} value=${range} onChange=${value => setParams({ range: value })} />`
  return html`<${Section} title="Replication lag" response=${lag} controls=${choice} command=${commandLine('cluster', 'lag', name)}>${({
    series,
    unit,
    step,
  }) =>
    html`<${Chart} label="Replication lag of ${name}" ...${periodEndingNow(Number(range), step)}
      unit=${unit}
      series=${series.map(s => ({ name: s.member, points: s.points.map(p => [toUnixSeconds(p.time), p.lag]) }))}
      empty="The lag is unknown, because no replica has reported its progress in this period." />`}<//>`
}

const renderForecast = overview => html`
  <${Section} title="Failover forecast" response=${overview} command=${commandLine('cluster', 'show', overview.body.cluster.name)}>${({
    cluster,
    forecast,
  }) => html`
    ${servesClients(cluster.health.status) ? html`<div class="lead"><${Reason} text=${forecast.summary} /></div>` : html`<details><summary>Forecast for the current failure</summary><p>${forecast.summary}</p></details>`}
    <${Table} rows=${forecast.scenarios} id=${s => s.id} columns=${scenarioColumns} />
    ${forecast.scenarios.length > 0 && html`<p class="muted">The Evidence column shows how the witnesses would know that the old primary has stopped.</p>`}
    ${forecast.warnings?.map(text => html`<p>${renderStatus('warning')} ${text}</p>`)}
    ${forecast.scenarios
      .filter(s => s.next_steps.length || s.outcome !== 'automatic')
      .map(
        s =>
          html`<details key=${s.id}><summary>${failureName(s)}: cause and next steps</summary><p>${s.summary}</p>${renderNextSteps(s.next_steps)}</details>`,
      )}
    ${forecast.findings.length > 0 && html`<details><summary>Rules behind this forecast</summary>${renderRules(forecast.findings)}</details>`}`}<//>`

// A device that does not work has a raw error as its text.
const renderDeviceText = ({ status, text }) =>
  status === 'unreachable' ? html`<details class="more"><summary>Errors</summary><p>${text}</p></details>` : text

const renderFenceDevices = overview => html`
  <${Section} title="Fence devices" response=${overview} command=${commandLine('fence', 'test', overview.body.cluster.primary_host || 'HOST')}>${({
    paths,
  }) => html`
    <${Table} rows=${paths} empty="No hosts are configured." columns=${{
      Host: p => p.host,
      Device: p => p.device && html`${p.device} <small>${p.driver}</small>`,
      State: p => html`${renderStatus(p.status)} ${renderDeviceText(p)}`,
    }} />
    ${
      paths.some(p => p.status === 'untested') &&
      html`<p class="muted">To test the fence devices, run <code>witnessctl cluster test-fencing CLUSTER</code> in a
        maintenance window. For Pacemaker, use <code>witnessctl fence reboot HOST</code>.</p>`
    }`}<//>`

const renderDNSRecords = overview => html`
  <${Section} title="DNS records" response=${overview} command=${overview.body.names[0] && commandLine('dns', 'trace', overview.body.names[0].name)}>${({
    names,
  }) => html`
    <${Table} rows=${names} empty="This cluster has no records in a zone that the witnesses serve." columns=${{
      Name: n => html`<code>${n.name}</code>`,
      Value: n => `${n.type} ${n.values.join(', ') || '(empty)'}`,
      TTL: n => formatDuration(n.ttl),
    }} />`}<//>`

// renderHistory also works for a cluster that was removed from the configuration.
const renderHistory = (name, history) =>
  bodyOf(history) &&
  html`<${Section} title="Failovers and switchovers" response=${history} command=${commandLine('cluster', 'history', name)}>${({
    runs,
  }) =>
    renderRuns(runs.map(r => ({ ...r, cluster: name, time: r.phases?.[0]?.time, outcome: r.state })).reverse())}<//>`

const failureName = s => ({ host: 'Host', 'host-and-bmc': 'Host and BMC', site: `Site ${s.site ?? ''}`.trim() })[s.id]

// An assumption or an untested device is always labeled, and never gets the success icon.
export const scenarioColumns = {
  Failure: failureName,
  Failover: s =>
    s.assumption || s.untested ? html`<${Status} status="automatic" tone="warn" />` : renderStatus(s.outcome),
  Evidence: s =>
    s.evidence &&
    describeEvidence(s.evidence) + (s.assumption ? ' (an assumption)' : s.untested ? ' (untested fence device)' : ''),
  Time: s =>
    s.outcome === 'manual'
      ? 'until an operator acts'
      : s.seconds > 0 && `about ${formatDuration(Math.max(1, Math.round(s.seconds)))}`,
  'Data loss': s => s.loss_text,
}
