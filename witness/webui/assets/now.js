// This module has two screens. Now is the overview, which starts with the problems that require an
// operator. Alert shows one alert, and is the screen that notifications link to.
import { useState } from './lib/hooks.js'
import { action, simple } from './action.js'
import {
  ago,
  clusterLink,
  count,
  facts,
  html,
  joined,
  link,
  Mark,
  mark,
  moment,
  person,
  remedies,
  Section,
  shell,
  span,
  Table,
  Title,
  toneOf,
} from './parts.js'
import { gateActions } from './plan.js'
import { can, got, query, url, useLive } from './witness.js'

const perPage = 50

export function Now() {
  const [filter, setFilter] = useState({ q: '', status: '', offset: 0 })
  const { overview } = useLive({ overview: query('/v1/overview', filter) })
  const data = got(overview)
  // Pending approvals are listed separately, with buttons to approve or deny them.
  const conditions = data?.conditions.filter(c => c.kind != 'approval-pending') ?? []
  const urgent = conditions.filter(c => c.severity != 'info')
  const lowPriority = conditions.filter(c => c.severity == 'info')
  const paused = data?.running.filter(r => r.paused) ?? []
  const waitingCount = paused.length + data?.pending_approvals.length
  const worstTone = urgent.length ? toneOf(urgent[0].severity) : waitingCount ? 'warn' : 'good'
  return html`
    <${Title} text="Overview" word=${data?.health.status}><span class="lead">${
      data?.health.cluster && data.health.cluster + ': '
    }${data?.health.reason}</span><//>
    <${Section} title="Action required" of=${overview} tone=${data && worstTone}>${() => html`
      ${
        urgent.length + waitingCount
          ? html`<ul class="list">
        ${data.pending_approvals.map(renderApproval)}${paused.map(
          r => html`<li>${mark('paused')} ${link('#/executions/' + r.execution, 'Resume or abort')}: ${r.text}</li>`,
        )}${urgent.map(renderCondition)}
      </ul>`
          : html`<p>No action is required.</p>`
      }
      ${
        lowPriority.length > 0 &&
        html`<details><summary>${count(lowPriority.length, 'low-priority item')}</summary><ul class="list">${lowPriority.map(renderCondition)}</ul></details>`
      }
      ${
        data.conditions_total > data.conditions.length &&
        html`<p>${data.conditions_total - data.conditions.length} more problems are not shown. To list them all, run <code>witnessctl doctor</code>.</p>`
      }
      <${Table} rows=${data.alerts} columns=${{
        'Open alert': a => link('#/alerts/' + a.id, a.text),
        Severity: a => mark(a.severity),
        'Acknowledged by': a => a.acknowledged_by || 'not acknowledged',
      }} />
      ${
        data.alerts_total > data.alerts.length &&
        html`<p>${data.alerts_total - data.alerts.length} more alerts are not shown. To list them all, run <code>witnessctl alert list</code>.</p>`
      }`}<//>
    ${
      data?.running.length > 0 &&
      html`<section class="toned busy"><h2>In progress</h2><ul class="list">${data.running.map(
        r => html`
      <li>${link(
        r.execution ? '#/executions/' + r.execution : url`#/clusters/${r.cluster}/runs/${r.run}`,
        r.text,
      )}</li>`,
      )}</ul>
      ${
        data.running_total > data.running.length && html`<p>And ${data.running_total - data.running.length} more.</p>`
      }</section>`
    }
    <${Section} title="Clusters" of=${overview} command="witnessctl status --watch">${() =>
      renderClusters(data, filter, setFilter)}<//>
    <${Section} title="Witnesses" of=${overview} command="witnessctl status">${() => html`<div class="pair">
      <div><p>${mark(data.witness_health.status)} ${data.witness_health.reason}</p><${Table} rows=${data.witnesses} columns=${{
        Witness: m => m.name,
        State: m => html`${mark(m.alive ? 'up' : 'unreachable')} ${m.impaired?.reason}`,
        Role: m => (m.name == data.leader ? 'Raft leader' : m.voter ? 'follower' : 'non-voter'),
        Site: m => m.site,
      }} /></div>
      ${renderRoundTrips(data)}
    </div>`}<//>`
}

const renderApproval = approval => html`<li key=${`${approval.execution} ${approval.step} ${approval.request}`}>
  ${mark('waiting')} ${
    approval.execution ? link('#/executions/' + approval.execution, approval.text) : approval.text
  } <small>${approval.by && `requested by ${approval.by}`}${
    approval.seconds_left > 0 && `, ${span(Math.round(approval.seconds_left))} left`
  }</small>
  <div class="row">${gateActions(approval)}</div>
</li>`

const renderCondition = c => html`<li key=${c.kind + c.subject}>
  ${
    c.cluster
      ? html`${link(url`#/clusters/${c.cluster}`, mark(c.severity))} <b>${c.cluster}</b>`
      : c.alert
        ? link('#/alerts/' + c.alert, mark(c.severity))
        : mark(c.severity)
  }
  ${' ' + c.text} ${c.kind.startsWith('change-') && link('#/changes', 'Show the changes')}
  <div><small>${c.since && `Started ${ago(c.since)} ago. `}${
    c.if_ignored && `If no action is taken: ${c.if_ignored}.`
  }</small></div>
  ${remedies(c.next_steps)}
</li>`

export const formatObjectives = ({ rto, rpo }) =>
  [rto != null && `RTO ${span(rto)}`, rpo != null && `RPO ${span(rpo)}`]
    .filter(Boolean)
    .map(text => text.replaceAll(' ', '\xa0'))
    .join(', ')

// renderLastDrill shows what the last drill of a cluster measured. Its result links to the execution.
function renderLastDrill({ drill, rto, rpo }) {
  if (!drill) return (rto != null || rpo != null) && 'never tested'
  const verdict = mark(drill.result)
  return html`${
    drill.execution ? link('#/executions/' + drill.execution, verdict) : verdict
  } ${formatObjectives(drill) || 'RTO and RPO not measured'} <div><small>${ago(drill.time)} ago</small></div>`
}

const renderFailoverOutcomes = ({ scenarios: s }) =>
  s &&
  [
    ['Host', s.host],
    ['Host and BMC', s.host_and_bmc],
    ['Site', s.site],
  ].map(([failure, outcome]) => html`<div><small>${failure}: ${outcome}</small></div>`)

function renderClusters(data, filter, setFilter) {
  const { q, status: selectedStatus, offset } = filter
  const last = offset + data.services.length
  const pageButton = (text, isEnabled, offsetChange) =>
    html`<button type="button" aria-disabled=${!isEnabled} onClick=${() =>
      isEnabled && setFilter({ q, status: selectedStatus, offset: offset + offsetChange })}>${text}</button>`
  return html`
    <form class="row" role="search" onSubmit=${event => event.preventDefault()}>
      <label>Search<input type="search" maxlength="63" value=${q} onInput=${event =>
        setFilter({ q: event.target.value, status: selectedStatus, offset: 0 })} /></label>
      ${Object.entries({ ...(selectedStatus && { [selectedStatus]: 0 }), ...data.status_counts }).map(
        ([status, n]) => html`
        <button key=${status} type="button" aria-pressed=${status == selectedStatus} onClick=${() =>
          setFilter({
            q,
            status: status == selectedStatus ? '' : status,
            offset: 0,
          })}><${Mark} word=${status}>${n} ${status}<//></button>`,
      )}
    </form>
    <${Table} rows=${data.services} id=${s => s.name} empty=${
      q || selectedStatus
        ? 'No cluster matches the filter.'
        : 'No clusters are configured. To add a running cluster, use witnessctl cluster adopt.'
    } columns=${{
      Cluster: s => html`${clusterLink(s.name)} <small>${s.tier}</small>`,
      Status: s => html`${link(url`#/clusters/${s.name}`, mark(s.status))}${renderFailoverOutcomes(s)}`,
      Reason: s => s.reason,
      Primary: s => s.primary,
      Objectives: formatObjectives,
      'Last drill': renderLastDrill,
    }} />
    ${
      (data.total > perPage || offset > 0) &&
      html`<div class="row">
      ${pageButton('Previous', offset > 0, -perPage)}<span role="status">${Math.min(offset + 1, last)} to ${last} of ${data.total} (most severe first)</span>${pageButton('Next', last < data.total, perPage)}
    </div>`
    }`
}

// renderRoundTrips draws the witnesses in a circle, with the round-trip time between each pair.
function renderRoundTrips({ witnesses: members, round_trips: trips }) {
  const nodes = members.map((m, i) => ({
    ...m,
    x: 160 + 125 * Math.sin((2 * Math.PI * i) / members.length),
    y: 105 - 70 * Math.cos((2 * Math.PI * i) / members.length),
  }))
  const pairs = nodes.flatMap((a, i) =>
    nodes.slice(i + 1).map(b => {
      const connectsPair = t => [t.from, t.to].includes(a.name) && [t.from, t.to].includes(b.name)
      const trip = a.alive && b.alive && trips.find(connectsPair)
      return { a, b, text: trip ? span(trip.rtt) : 'unknown' }
    }),
  )
  return (
    pairs.length > 0 &&
    html`<svg class="ring" viewBox="0 0 320 ${Math.max(...nodes.map(m => m.y)) + 36}" role="img"
    aria-label="Round-trip times: ${pairs.map(({ a, b, text }) => `${a.name} to ${b.name} ${text}`).join(', ')}">
    ${pairs.map(({ a, b }) => html`<path class=${!(a.alive && b.alive) && 'cut'} d="M${a.x} ${a.y} ${b.x} ${b.y}" />`)}
    ${pairs.map(({ a, b, text }) => html`<text x=${(a.x + b.x) / 2} y=${(a.y + b.y) / 2 + 4}>${text}</text>`)}
    ${nodes.map(
      m => html`<circle class=${m.alive ? 'good' : 'bad'} cx=${m.x} cy=${m.y} r="9" />
      <text x=${m.x} y=${m.y + (m.y < 105 ? -16 : 26)}>${m.name.slice(0, 14)}${!m.alive && ' (down)'}</text>`,
    )}
  </svg>`
  )
}

export function Alert({ names: [id] }) {
  const [kind, setKind] = useState()
  const { one: response, runbook } = useLive({ one: '/v1/alerts/' + id, runbook: kind && url`/v1/runbooks/${kind}` })
  const alert = got(response)?.alert
  const firstKind = alert?.conditions?.[0]?.kind
  if (firstKind != kind) setKind(firstKind)
  return html`
    <${Title} text="Alert ${id}" word=${alert && (alert.resolved ? 'resolved' : alert.severity)} />
    <${Section} title="Problem" of=${response} command=${shell('alert', 'show', id)}>${() => html`
      ${facts({
        Started: moment(alert.since),
        Resolved: moment(alert.resolved),
        Clusters: joined(alert.clusters?.map(clusterLink)),
        'Acknowledged by': person(alert.acknowledged?.who) || 'not acknowledged',
      })}
      <ul class="list">${alert.conditions?.map(c =>
        renderCondition({ ...c, alert: 0, since: alert.resolved ? null : c.since }),
      )}</ul>
      <div class="row">${action(
        !alert.resolved && !alert.acknowledged && can('acknowledge', ...(alert.clusters ?? [])),
        'Acknowledge',
        simple(
          `Acknowledge alert ${id}`,
          'Acknowledging the alert stops its escalation to further receivers.',
          `/v1/alerts/${id}/acknowledge`,
          'alert',
          'ack',
          id,
        ),
      )}</div>
      <${Table} rows=${alert.deliveries} columns=${{
        Receiver: d => d.receiver,
        'First notified': d => moment(d.first_delivered_at) || 'not yet',
      }} />`}<//>
    ${
      runbook &&
      html`<${Section} title="Runbook" of=${runbook}>${text =>
        text
          .split('\n')
          .slice(1)
          .filter(Boolean)
          .map(
            line =>
              html`<p>${line
                .replace(/^- /, '')
                .split('`')
                .map((part, i) => (i % 2 ? html`<code>${part}</code>` : part))}</p>`,
          )}<//>`
    }`
}
