// The first screen, with what needs a person at its top; and an alert, to which messages lead.
import { useState } from './lib/hooks.js'
import { action, simple } from './action.js'
import { ago, clusterLink, count, facts, html, joined, link, Mark, mark, moment, person, remedies, Section, shell, span, Table, Title, toneOf } from './parts.js'
import { gateActions } from './plan.js'
import { can, got, query, url, useLive } from './witness.js'

const perPage = 50

export function Now() {
  const [filter, setFilter] = useState({ q: '', status: '', offset: 0 })
  const { overview } = useLive({ overview: query('/v1/overview', filter) }), now = got(overview)
  const told = now?.conditions.filter(c => c.kind != 'approval-pending') ?? [] // those are the gates, which have buttons
  const pressing = told.filter(c => c.severity != 'info'), notes = told.filter(c => c.severity == 'info')
  const paused = now?.running.filter(r => r.paused) ?? [], waiting = paused.length + now?.pending_approvals.length
  const worst = pressing.length ? toneOf(pressing[0].severity) : waiting ? 'warn' : 'good'
  return html`
    <${Title} text="Overview" word=${now?.health.status}><span class="lead">${now?.health.cluster && now.health.cluster + ': '}${now?.health.reason}</span><//>
    <${Section} title="Action required" of=${overview} tone=${now && worst}>${() => html`
      ${pressing.length + waiting ? html`<ul class="list">
        ${now.pending_approvals.map(gate)}${paused.map(r => html`<li>${mark('paused')} ${link('#/executions/' + r.execution, 'Resume or abort')}: ${r.text}</li>`)}${pressing.map(condition)}
      </ul>` : html`<p>No action is required.</p>`}
      ${notes.length > 0 && html`<details><summary>${count(notes.length, 'low-priority item')}</summary><ul class="list">${notes.map(condition)}</ul></details>`}
      ${now.conditions_total > now.conditions.length && html`<p>${now.conditions_total - now.conditions.length} more problems are not shown. To list them all, run <code>witnessctl doctor</code>.</p>`}
      <${Table} rows=${now.alerts} columns=${{
        'Open alert': a => link('#/alerts/' + a.id, a.text), Severity: a => mark(a.severity), 'Acknowledged by': a => a.acknowledged_by || 'not acknowledged',
      }} />
      ${now.alerts_total > now.alerts.length && html`<p>${now.alerts_total - now.alerts.length} more alerts are not shown. To list them all, run <code>witnessctl alert list</code>.</p>`}`}<//>
    ${now?.running.length > 0 && html`<section class="toned busy"><h2>In progress</h2><ul class="list">${now.running.map(r => html`
      <li>${link(r.execution ? '#/executions/' + r.execution : url`#/clusters/${r.cluster}/runs/${r.run}`, r.text)}</li>`)}</ul>
      ${now.running_total > now.running.length && html`<p>And ${now.running_total - now.running.length} more.</p>`}</section>`}
    <${Section} title="Clusters" of=${overview} command="witnessctl status --watch">${() => services(now, filter, setFilter)}<//>
    <${Section} title="Witnesses" of=${overview} command="witnessctl status">${() => html`<div class="pair">
      <div><p>${mark(now.witness_health.status)} ${now.witness_health.reason}</p><${Table} rows=${now.witnesses} columns=${{
        Witness: m => m.name, State: m => html`${mark(m.alive ? 'up' : 'unreachable')} ${m.impaired?.reason}`,
        Role: m => m.name == now.leader ? 'Raft leader' : m.voter ? 'follower' : 'non-voter', Site: m => m.site,
      }} /></div>
      ${ring(now)}
    </div>`}<//>`
}

const gate = g => html`<li key=${`${g.execution} ${g.step} ${g.request}`}>
  ${mark('waiting')} ${g.execution ? link('#/executions/' + g.execution, g.text) : g.text} <small>${g.by && `requested by ${g.by}`}${g.seconds_left > 0 && `, ${span(Math.round(g.seconds_left))} left`}</small>
  <div class="row">${gateActions(g)}</div>
</li>`

const condition = c => html`<li key=${c.kind + c.subject}>
  ${c.cluster ? html`${link(url`#/clusters/${c.cluster}`, mark(c.severity))} <b>${c.cluster}</b>` : c.alert ? link('#/alerts/' + c.alert, mark(c.severity)) : mark(c.severity)}
  ${' ' + c.text}
  <div><small>${c.since && `Started ${ago(c.since)} ago. `}${c.if_ignored && `If no action is taken: ${c.if_ignored}.`}</small></div>
  ${remedies(c.next_steps)}
</li>`

const objectives = ({ rto, rpo }) => [rto != null && `RTO ${span(rto)}`, rpo != null && `RPO ${span(rpo)}`].filter(Boolean).map(text => text.replaceAll(' ', '\xa0')).join(', ')

// drilled is what the last drill measured, with a mark that leads to it.
function drilled({ drill, rto, rpo }) {
  if (!drill) return (rto != null || rpo != null) && 'never tested'
  const verdict = mark(drill.result)
  return html`${drill.execution ? link('#/executions/' + drill.execution, verdict) : verdict} ${objectives(drill) || 'RTO and RPO not measured'} <div><small>${ago(drill.time)} ago</small></div>`
}

const outcomes = ({ scenarios: s }) => s && [['Host', s.host], ['Host and BMC', s.host_and_bmc], ['Site', s.site]]
  .map(([failure, outcome]) => html`<div><small>${failure}: ${outcome}</small></div>`)

function services(now, filter, setFilter) {
  const { q, status: word, offset } = filter, last = offset + now.services.length
  const turn = (text, possible, by) => html`<button type="button" aria-disabled=${!possible} onClick=${() => possible && setFilter({ q, status: word, offset: offset + by })}>${text}</button>`
  return html`
    <form class="row" role="search" onSubmit=${event => event.preventDefault()}>
      <label>Search<input type="search" maxlength="63" value=${q} onInput=${event => setFilter({ q: event.target.value, status: word, offset: 0 })} /></label>
      ${Object.entries({ ...word && { [word]: 0 }, ...now.status_counts }).map(([w, n]) => html`
        <button key=${w} type="button" aria-pressed=${w == word} onClick=${() => setFilter({ q, status: w == word ? '' : w, offset: 0 })}><${Mark} word=${w}>${n} ${w}<//></button>`)}
    </form>
    <${Table} rows=${now.services} id=${s => s.name} empty=${q || word ? 'No cluster matches the filter.' : 'No clusters are configured. To add a running cluster, use witnessctl cluster adopt.'} columns=${{
      Cluster: s => html`${clusterLink(s.name)} <small>${s.tier}</small>`, Status: s => html`${link(url`#/clusters/${s.name}`, mark(s.status))}${outcomes(s)}`,
      Reason: s => s.reason, Primary: s => s.primary, Objectives: objectives, 'Last drill': drilled,
    }} />
    ${(now.total > perPage || offset > 0) && html`<div class="row">
      ${turn('Previous', offset > 0, -perPage)}<span role="status">${Math.min(offset + 1, last)} to ${last} of ${now.total} (most severe first)</span>${turn('Next', last < now.total, perPage)}
    </div>`}`
}

// ring draws the witnesses in a ring, with the round-trip time between each two.
function ring({ witnesses: members, round_trips: trips }) {
  const at = members.map((m, i) => ({ ...m, x: 160 + 125 * Math.sin(2 * Math.PI * i / members.length), y: 105 - 70 * Math.cos(2 * Math.PI * i / members.length) }))
  const pairs = at.flatMap((a, i) => at.slice(i + 1).map(b => {
    const trip = a.alive && b.alive && trips.find(t => [t.from, t.to].includes(a.name) && [t.from, t.to].includes(b.name))
    return { a, b, text: trip ? span(trip.rtt) : 'unknown' }
  }))
  return pairs.length > 0 && html`<svg class="ring" viewBox="0 0 320 ${Math.max(...at.map(m => m.y)) + 36}" role="img"
    aria-label="Round-trip times: ${pairs.map(({ a, b, text }) => `${a.name} to ${b.name} ${text}`).join(', ')}">
    ${pairs.map(({ a, b }) => html`<path class=${!(a.alive && b.alive) && 'cut'} d="M${a.x} ${a.y} ${b.x} ${b.y}" />`)}
    ${pairs.map(({ a, b, text }) => html`<text x=${(a.x + b.x) / 2} y=${(a.y + b.y) / 2 + 4}>${text}</text>`)}
    ${at.map(m => html`<circle class=${m.alive ? 'good' : 'bad'} cx=${m.x} cy=${m.y} r="9" />
      <text x=${m.x} y=${m.y + (m.y < 105 ? -16 : 26)}>${m.name.slice(0, 14)}${!m.alive && ' (down)'}</text>`)}
  </svg>`
}

export function Alert({ names: [id] }) {
  const [kind, setKind] = useState(), { one, runbook } = useLive({ one: '/v1/alerts/' + id, runbook: kind && url`/v1/runbooks/${kind}` }), alert = got(one)?.alert
  const first = alert?.conditions?.[0]?.kind
  if (first != kind) setKind(first)
  return html`
    <${Title} text="Alert ${id}" word=${alert && (alert.resolved ? 'resolved' : alert.severity)} />
    <${Section} title="Problem" of=${one} command=${shell('alert', 'show', id)}>${() => html`
      ${facts({ Started: moment(alert.since), Resolved: moment(alert.resolved), Clusters: joined(alert.clusters?.map(clusterLink)), 'Acknowledged by': person(alert.acknowledged?.who) || 'not acknowledged' })}
      <ul class="list">${alert.conditions?.map(c => condition({ ...c, alert: 0, since: alert.resolved ? null : c.since }))}</ul>
      <div class="row">${action(!alert.resolved && !alert.acknowledged && can('acknowledge', ...alert.clusters ?? []), 'Acknowledge',
        simple(`Acknowledge alert ${id}`, 'Acknowledging the alert stops its escalation to further receivers.', `/v1/alerts/${id}/acknowledge`, 'alert', 'ack', id))}</div>
      <${Table} rows=${alert.deliveries} columns=${{ Receiver: d => d.receiver, 'First notified': d => moment(d.first_delivered_at) || 'not yet' }} />`}<//>
    ${runbook && html`<${Section} title="Runbook" of=${runbook}>${text => text.split('\n').slice(1).filter(Boolean).map(line =>
      html`<p>${line.replace(/^- /, '').split('`').map((part, i) => i % 2 ? html`<code>${part}</code>` : part)}</p>`)}<//>`}`
}
