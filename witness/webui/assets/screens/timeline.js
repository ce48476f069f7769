// This module shows what happened and why. The phases of a failover and the steps of a plan are
// drawn as bars, and each bar expands to show the rules that were evaluated.

import { approvalButtons, executionButtons, reportLink } from '../actions/plan.js'
import { clusterLink, renderFacts, renderRules, Section, Title } from '../components/layout.js'
import { renderStatus, Status, toneOf } from '../components/status.js'
import { Table } from '../components/table.js'
import { url } from '../core/api.js'
import { commandLine, formatCount, formatDuration, formatRequester, formatTime, toUnixSeconds } from '../core/format.js'
import { html, link } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'
import { hasPermission, store } from '../core/store.js'

// renderRuns renders a table of failovers and switchovers.
export const renderRuns = rows =>
  html`<${Table} rows=${rows} id=${r => r.cluster + r.id} empty="No failovers or switchovers have been recorded." columns=${{
    Started: r => link(url`#/clusters/${r.cluster}/runs/${r.id}`, formatTime(r.time) || 'just now'),
    Operation: r => `${r.kind} of ${r.cluster}`,
    Outcome: r => link(url`#/clusters/${r.cluster}/runs/${r.id}`, renderStatus(r.outcome)),
    Primary: r => `${r.from || 'none'} → ${r.to || '?'}`,
    Downtime: r => r.outage_seconds && formatDuration(r.outage_seconds),
  }} />`

const witnessTime = () => toUnixSeconds(store.meta.time)
const period = ({ started: startTime, ended }) => ({
  from: toUnixSeconds(startTime),
  to: toUnixSeconds(ended) ?? Math.max(toUnixSeconds(startTime), witnessTime()),
})
const formatElapsed = e => formatDuration(period(e).to - period(e).from)
const stateOf = e => (e.paused && !e.ended ? 'paused' : e.state)
const executionName = e => (e.drill ? `drill ${e.drill}` : `plan ${e.plan}`)

export function Timelines() {
  const { all: allRuns, executions } = useLive({ all: '/v1/runs', executions: '/v1/executions' })
  return html`
    <${Title} text="Timeline" />
    <${Section} title="Failovers and switchovers" response=${allRuns} command="witnessctl cluster history">${body => renderRuns(body.runs)}<//>
    <${Section} title="Plans and drills" response=${executions} command="witnessctl execution list">${body => html`
      <${Table} rows=${body.executions} id=${e => e.id} empty="No plans or drills have run." columns=${{
        Started: e => link(`#/executions/${e.id}`, formatTime(e.started)),
        Execution: executionName,
        Outcome: e => link(`#/executions/${e.id}`, renderStatus(stateOf(e))),
        'Started by': e => formatRequester(e.who),
        Duration: e => e.ended && formatElapsed(e),
      }} />`}<//>`
}

// renderBars draws rows on a common time scale. A row has a name, a tone, a text, and a reason that
// is shown when the row is expanded. A row that has started also has the times from and to, in seconds.
function renderBars(rows) {
  const startedRows = rows.filter(r => r.from != null)
  const start = Math.min(...startedRows.map(r => r.from))
  const total = Math.max(...startedRows.map(r => r.to)) - start || 1
  return html`<ol class="list steps">${rows.map(
    ({ name, tone, text, reason, from, to }, i) => html`<li key=${name + i}><details>
    <summary>
      <span><${Status} tone=${tone}>${name}<//></span>
      <span class="took">${to > from && formatDuration(to - from)}</span>
      <svg class="bar ${tone}" aria-hidden="true">${
        from != null &&
        html`
        <rect x="${Math.min(99.3, (100 * (from - start)) / total)}%" width="${Math.max(0.7, (100 * (to - from)) / total)}%" height="100%" />`
      }</svg>
      <span>${text}</span>
    </summary>
    <div>${reason}</div>
  </details></li>`,
  )}</ol>`
}

// renderEvents renders a table of events from the audit log.
export const renderEvents = rows =>
  html`<${Table} rows=${rows} id=${e => e.seq} columns=${{
    Time: e => html`<time>${formatTime(e.time)}</time>`,
    Level: e => e.level !== 'info' && renderStatus(e.level),
    Event: e => html`${e.text} ${e.execution && link(`#/executions/${e.execution}`, 'timeline')}`,
    User: e => formatRequester(e.who) || e.by,
    Rule: e => e.rule && html`<code class="rule">${e.rule}</code>`,
  }} />`

const phaseTones = {
  'last-write': 'idle',
  suspected: 'warn',
  'lease-lost': 'bad',
  blocked: 'bad',
  'fencing-unconfirmed': 'bad',
  evidence: 'warn',
}

// Run is the screen that shows the phases of one failover or switchover.
export function Run({ names: [name, id] }) {
  const { one: response } = useLive({ one: url`/v1/clusters/${name}/runs/${id}` })
  const run = bodyOf(response)?.run
  const phases = run?.phases ?? []
  // As in witnessctl, the bar of a phase covers the time since the previous phase.
  const rows = phases.map((p, i) => ({
    name: p.name,
    tone: phaseTones[p.name] ?? 'good',
    text: p.text,
    from: phases[Math.max(0, i - 1)].offset,
    to: p.offset,
    reason: html`<p><small>${formatTime(p.time)}, Raft log entry ${p.index}</small></p>
      ${p.name !== 'last-write' && renderEvents(run.events.filter(e => e.index === p.index))}
      ${
        p.rules
          ? renderRules(p.rules)
          : phaseTones[p.name] === 'bad' &&
            run.rules?.length > 0 &&
            html`<p>Latest check of the safety rules:</p>${renderRules(run.rules)}`
      }`,
  }))
  if (rows.length && ['running', 'blocked'].includes(run.state)) {
    const from = phases.at(-1).offset
    rows.push({
      name: 'now',
      tone: toneOf(run.state),
      text: `the ${run.kind} is ${run.state}`,
      from,
      to: Math.max(from, witnessTime() - toUnixSeconds(phases[0].time)),
      reason: link(url`#/clusters/${name}`, 'Cluster status and next steps'),
    })
  }
  return html`
    <${Title} text="${
      run ? run.kind[0].toUpperCase() + run.kind.slice(1) : 'Timeline'
    } of ${name}" status=${run?.state} />
    <${Section} title="Phases" response=${response} command=${commandLine('cluster', 'history', name, '--id', id)}>${() => html`
      ${renderFacts({
        Cluster: clusterLink(name),
        Primary: `${run.from || 'none'} → ${run.to || '?'}`,
        'Epoch (promotion number)': run.epoch + (run.new_epoch ? ` → ${run.new_epoch}` : ''),
        Started: formatTime(phases[0]?.time),
        'Write downtime':
          run.outage_seconds &&
          formatDuration(run.outage_seconds) +
            (run.outage_within_seconds >= 0.1
              ? ` (the actual downtime may be up to ${formatDuration(run.outage_within_seconds)} shorter)`
              : ''),
        'Started by': run.by ? formatRequester(run) : 'the witnesses (automatic)',
      })}
      ${renderBars(rows)}`}<//>`
}

// stepRow converts a step of a plan to a row for renderBars.
function stepRow(s, waiting) {
  const { text, rule, findings, measured: m } = s.outcome ?? {}
  const awaitsApproval = s.kind === 'approve' && s.state === 'running'
  return {
    name: s.id,
    tone: toneOf(awaitsApproval ? 'waiting' : s.state),
    text: [s.state, text || waiting?.[s.id] || s.message].filter(Boolean).join(': '),
    ...period(s),
    reason: html`
      ${renderFacts({
        Kind: [s.kind, s.action, s.until].filter(Boolean).join(' '),
        Cluster: s.cluster && clusterLink(s.cluster),
        Target: s.target || s.host || s.endpoint,
        'Depends on': s.needs?.join(', '),
        Timeout: s.timeout && formatDuration(s.timeout),
        'On failure': s.on_failure,
        'Rolls back step': s.undoes,
        'Refused by rule': rule && html`<code>${rule}</code>`,
        ...formatMeasurements(m),
      })}
      ${s.approvals?.map(
        a =>
          html`<p>${a.deny ? 'Denied' : 'Approved'} after ${formatDuration(toUnixSeconds(a.time) - toUnixSeconds(s.started))} by ${formatRequester(a.who)}</p>`,
      )}
      ${renderRules([...(s.preconditions ?? []), ...(findings ?? [])])}`,
  }
}

const pauseRow = p => ({
  name: 'pause',
  tone: 'warn',
  text: `by ${formatRequester(p)}`,
  ...period(p),
  reason: renderFacts({
    Started: formatTime(p.started),
    'Resumed by': p.resumed_by,
    'Automatic abort in': !p.ended && formatDuration(Math.max(0, toUnixSeconds(p.until) - witnessTime())),
  }),
})

const formatMeasurements = m =>
  m && {
    'Recovery time': m.recovery_time && `${formatDuration(m.recovery_time)} ± ${formatDuration(m.resolution)}`,
    'Data loss':
      m.loss &&
      `${m.loss.at_least ? 'at least ' : ''}${formatCount(m.loss.transactions ?? 0, 'transaction')}, ${formatDuration(m.loss.time)}`,
  }

// worstMeasurements returns the longest recovery time and the largest data loss of a cluster, which
// are compared with its RTO and RPO. There can be several measurements, because a drill switches a
// cluster over and back.
function worstMeasurements(steps, cluster) {
  const measurements = steps.filter(s => s.cluster === cluster && s.outcome?.measured).map(s => s.outcome.measured)
  const highest = read => measurements.toSorted((a, b) => (read(b) ?? -1) - (read(a) ?? -1))[0]
  return formatMeasurements(
    measurements.length > 0 && {
      ...highest(m => m.recovery_time),
      loss: highest(m => m.loss && (m.loss.time ?? 0)).loss,
    },
  )
}

// Execution is the screen that shows the steps and the measurements of one execution of a plan.
export function Execution({ names: [id] }) {
  const { one: response } = useLive({ one: `/v1/executions/${id}` })
  const { execution, waiting, can_approve } = bodyOf(response) ?? {}
  const clusters = execution?.targets?.map(target => target.cluster) ?? []
  const measured = target => worstMeasurements(execution.steps, target.cluster)
  return html`
    <${Title} text=${
      execution ? `Execution ${id} of ${executionName(execution)}` : `Execution ${id}`
    } status=${execution && stateOf(execution)} />
    ${execution?.steps
      .filter(s => s.kind === 'approve' && s.state === 'running')
      .map(
        s => html`<section key=${s.id} class="toned warn">
      <h2>Approval required for step ${s.id}</h2><p class="lead">${s.message}</p><p>${waiting?.[s.id]}</p>
      <div class="row">${approvalButtons({
        execution: id,
        step: s.id,
        text: s.message,
        clusters,
        can_approve: can_approve?.includes(s.id),
      })}</div>
    </section>`,
      )}
    ${
      execution?.reason &&
      html`<section class="toned ${toneOf(execution.state)}"><h2>Problem and next step</h2><p class="lead">${execution.reason}</p><p>${execution.next_step}</p></section>`
    }
    <${Section} title="Steps" response=${response} command=${commandLine('execution', 'show', id, '--follow')}>${() => html`
      ${renderFacts({
        Started: formatTime(execution.started),
        Duration: formatElapsed(execution),
        'Started by': formatRequester(execution.who),
        Mode: execution.mode,
        'Overridden rules': execution.override?.join(', '),
        'Paused by': stateOf(execution) === 'paused' && formatRequester(execution.paused),
        'Failback of':
          execution.failback_of && link(`#/executions/${execution.failback_of}`, `execution ${execution.failback_of}`),
      })}
      <div class="row">${executionButtons(execution, clusters)}${execution.ended && hasPermission('read') && reportLink(id)}</div>
      ${renderBars([
        ...execution.steps.map(s => stepRow(s, waiting)),
        ...[...(execution.pauses ?? []), execution.paused].filter(Boolean).map(pauseRow),
      ])}
      ${
        execution.preconditions?.length > 0 &&
        html`<details><summary>Preconditions</summary>${renderRules(execution.preconditions)}</details>`
      }`}<//>
    ${
      clusters.length > 0 &&
      html`<section><h2>Objectives and measurements</h2><${Table} rows=${execution.targets} columns=${{
        Cluster: target => clusterLink(target.cluster),
        Primary: target => target.to && `${target.from || '?'} → ${target.to}`,
        RTO: target => target.rto && formatDuration(target.rto),
        'Recovery time': target => measured(target)?.['Recovery time'],
        RPO: target => target.rpo != null && formatDuration(target.rpo),
        'Data loss': target => measured(target)?.['Data loss'],
      }} />
    ${
      execution.ended &&
      !execution.steps.some(s => s.outcome?.measured) &&
      html`<p>RTO and RPO were not measured. Quorate measures them by writing test data during a switchover or failover. To enable test writes, add the database to <code>endpoints</code> in the configuration.</p>`
    }</section>`
    }`
}
