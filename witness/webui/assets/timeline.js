// What happened and why: the phases of a failover and the steps of a plan as bars, each of which opens to its rules.
import { Mark, Section, Table, Title, clusterLink, count, facts, html, link, mark, moment, person, rules, shell, span, toneOf, unix } from './parts.js'
import { executionActions, gateActions, report } from './plan.js'
import { got, known, may, url, useLive } from './witness.js'

export const runs = rows => html`<${Table} rows=${rows} id=${r => r.cluster + r.id} empty="No failovers or switchovers have been recorded." columns=${{
  Started: r => link(url`#/clusters/${r.cluster}/runs/${r.id}`, moment(r.time) || 'just now'), Operation: r => `${r.kind} of ${r.cluster}`,
  Outcome: r => link(url`#/clusters/${r.cluster}/runs/${r.id}`, mark(r.outcome)), Primary: r => `${r.from || 'none'} → ${r.to || '?'}`, Downtime: r => r.outage_seconds && span(r.outage_seconds),
}} />`

const now = () => unix(known.pulse.time)
const period = ({ started: began, ended }) => ({ from: unix(began), to: unix(ended) ?? Math.max(unix(began), now()) })
const took = e => span(period(e).to - period(e).from)
const stateOf = e => e.paused && !e.ended ? 'paused' : e.state
const named = e => e.drill ? `drill ${e.drill}` : `plan ${e.plan}`

export function Timelines() {
  const { all, executions } = useLive({ all: '/v1/runs', executions: '/v1/executions' })
  return html`
    <${Title} text="Timeline" />
    <${Section} title="Failovers and switchovers" of=${all} command="witnessctl cluster history">${body => runs(body.runs)}<//>
    <${Section} title="Plans and drills" of=${executions} command="witnessctl execution list">${body => html`
      <${Table} rows=${body.executions} id=${e => e.id} empty="No plans or drills have run." columns=${{
        Started: e => link('#/executions/' + e.id, moment(e.started)), Execution: named, Outcome: e => link('#/executions/' + e.id, mark(stateOf(e))),
        'Started by': e => person(e.who), Duration: e => e.ended && took(e),
      }} />`}<//>`
}

// bars draws rows on one scale of time. A row has a name, a tone, a text and a reason, and from and to if it has begun.
function bars(rows) {
  const begun = rows.filter(r => r.from != null), start = Math.min(...begun.map(r => r.from)), total = Math.max(...begun.map(r => r.to)) - start || 1
  return html`<ol class="list steps">${rows.map(({ name, tone, text, reason, from, to }, i) => html`<li key=${name + i}><details>
    <summary>
      <span><${Mark} tone=${tone}>${name}<//></span>
      <span class="took">${to > from && span(to - from)}</span>
      <svg class="bar ${tone}" aria-hidden="true">${from != null && html`
        <rect x="${Math.min(99.3, 100 * (from - start) / total)}%" width="${Math.max(0.7, 100 * (to - from) / total)}%" height="100%" />`}</svg>
      <span>${text}</span>
    </summary>
    <div>${reason}</div>
  </details></li>`)}</ol>`
}

export const events = rows => html`<${Table} rows=${rows} id=${e => e.seq} columns=${{
  Time: e => html`<time>${moment(e.time)}</time>`, Level: e => e.level != 'info' && mark(e.level),
  Event: e => html`${e.text} ${e.execution && link('#/executions/' + e.execution, 'timeline')}`,
  User: e => person(e.who) || e.by, Rule: e => e.rule && html`<code class="rule">${e.rule}</code>`,
}} />`

const phaseTones = { 'last-write': 'idle', suspected: 'warn', 'lease-lost': 'bad', blocked: 'bad', 'fencing-unconfirmed': 'bad', evidence: 'warn' }

export function Run({ names: [name, id] }) {
  const { one } = useLive({ one: url`/v1/clusters/${name}/runs/${id}` }), run = got(one)?.run, phases = run?.phases ?? []
  // A bar is the time that led up to its phase, as witnessctl draws it.
  const rows = phases.map((p, i) => ({
    name: p.name, tone: phaseTones[p.name] ?? 'good', text: p.text, from: phases[Math.max(0, i - 1)].offset, to: p.offset,
    reason: html`<p><small>${moment(p.time)}, Raft log entry ${p.index}</small></p>
      ${p.name != 'last-write' && events(run.events.filter(e => e.index == p.index))}
      ${p.rules ? rules(p.rules) : phaseTones[p.name] == 'bad' && run.rules?.length > 0 && html`<p>Latest evaluation of the rules:</p>${rules(run.rules)}`}`,
  }))
  if (rows.length && ['running', 'blocked'].includes(run.state)) {
    const from = phases.at(-1).offset
    rows.push({ name: 'now', tone: toneOf(run.state), text: `the ${run.kind} is ${run.state}`, from, to: Math.max(from, now() - unix(phases[0].time)), reason: link(url`#/clusters/${name}`, 'Cluster status and next steps') })
  }
  return html`
    <${Title} text="${run ? run.kind[0].toUpperCase() + run.kind.slice(1) : 'Timeline'} of ${name}" word=${run?.state} />
    <${Section} title="Phases" of=${one} command=${shell('cluster', 'history', name, '--id', id)}>${() => html`
      ${facts({
        Cluster: clusterLink(name), Primary: `${run.from || 'none'} → ${run.to || '?'}`, Epoch: run.epoch + (run.new_epoch ? ` → ${run.new_epoch}` : ''), Started: moment(phases[0]?.time),
        'Write downtime': run.outage_seconds && span(run.outage_seconds) + (run.outage_within_seconds >= 0.1 ? ` (the actual downtime may be up to ${span(run.outage_within_seconds)} shorter)` : ''),
        'Started by': run.by ? person(run) : 'the witnesses (automatic)',
      })}
      ${bars(rows)}`}<//>`
}

// step is the row of a step of a plan.
function step(s, waiting) {
  const { text, rule, findings, measured: m } = s.outcome ?? {}, waits = s.kind == 'approve' && s.state == 'running'
  return {
    name: s.id, tone: toneOf(waits ? 'waiting' : s.state), text: [s.state, text || waiting?.[s.id] || s.message].filter(Boolean).join(': '),
    ...period(s),
    reason: html`
      ${facts({
        Kind: [s.kind, s.action, s.until].filter(Boolean).join(' '), Cluster: s.cluster && clusterLink(s.cluster), Target: s.target || s.host || s.endpoint, 'Depends on': s.needs?.join(', '),
        Timeout: s.timeout && span(s.timeout), 'On failure': s.on_failure, 'Rolls back step': s.undoes, 'Refused by rule': rule && html`<code>${rule}</code>`, ...measures(m),
      })}
      ${s.approvals?.map(a => html`<p>${a.deny ? 'Denied' : 'Approved'} after ${span(unix(a.time) - unix(s.started))} by ${person(a.who)}</p>`)}
      ${rules([...s.preconditions ?? [], ...findings ?? []])}`,
  }
}

const pause = p => ({
  name: 'pause', tone: 'warn', text: `by ${person(p)}`, ...period(p),
  reason: facts({ Started: moment(p.started), 'Resumed by': p.resumed_by, 'Automatic abort in': !p.ended && span(Math.max(0, unix(p.until) - now())) }),
})

const measures = m => m && {
  'Recovery time': m.recovery_time && `${span(m.recovery_time)} ± ${span(m.resolution)}`,
  'Data loss': m.loss && `${m.loss.at_least ? 'at least ' : ''}${count(m.loss.transactions ?? 0, 'transaction')}, ${span(m.loss.time)}`,
}

// worst is what the objectives are held against: a drill moves a cluster there and back.
function worst(steps, cluster) {
  const all = steps.filter(s => s.cluster == cluster && s.outcome?.measured).map(s => s.outcome.measured)
  const most = of => all.toSorted((a, b) => (of(b) ?? -1) - (of(a) ?? -1))[0]
  return measures(all.length > 0 && { ...most(m => m.recovery_time), loss: most(m => m.loss && (m.loss.time ?? 0)).loss })
}

export function Execution({ names: [id] }) {
  const { one } = useLive({ one: '/v1/executions/' + id }), { execution: e, waiting, can_approve } = got(one) ?? {}
  const clusters = e?.targets?.map(a => a.cluster) ?? [], measured = aim => worst(e.steps, aim.cluster)
  return html`
    <${Title} text=${e ? `Execution ${id} of ${named(e)}` : `Execution ${id}`} word=${e && stateOf(e)} />
    ${e?.steps.filter(s => s.kind == 'approve' && s.state == 'running').map(s => html`<section key=${s.id} class="toned warn">
      <h2>Approval required for step ${s.id}</h2><p class="lead">${s.message}</p><p>${waiting?.[s.id]}</p>
      <div class="row">${gateActions({ execution: id, step: s.id, text: s.message, clusters, can_approve: can_approve?.includes(s.id) })}</div>
    </section>`)}
    ${e?.reason && html`<section class="toned ${toneOf(e.state)}"><h2>Problem and next step</h2><p class="lead">${e.reason}</p><p>${e.next_step}</p></section>`}
    <${Section} title="Steps" of=${one} command=${shell('execution', 'show', id, '--follow')}>${() => html`
      ${facts({
        Started: moment(e.started), Duration: took(e), 'Started by': person(e.who), Mode: e.mode, 'Overridden rules': e.override?.join(', '),
        'Paused by': stateOf(e) == 'paused' && person(e.paused), 'Failback of': e.failback_of && link('#/executions/' + e.failback_of, `execution ${e.failback_of}`),
      })}
      <div class="row">${executionActions(e, clusters)}${e.ended && may('read') && report(id)}</div>
      ${bars([...e.steps.map(s => step(s, waiting)), ...[...e.pauses ?? [], e.paused].filter(Boolean).map(pause)])}
      ${e.preconditions?.length > 0 && html`<details><summary>Preconditions</summary>${rules(e.preconditions)}</details>`}`}<//>
    ${clusters.length > 0 && html`<section><h2>Objectives and measurements</h2><${Table} rows=${e.targets} columns=${{
      Cluster: a => clusterLink(a.cluster), Primary: a => a.to && `${a.from || '?'} → ${a.to}`,
      RTO: a => a.rto && span(a.rto), 'Recovery time': a => measured(a)?.['Recovery time'], RPO: a => a.rpo != null && span(a.rpo), 'Data loss': a => measured(a)?.['Data loss'],
    }} />
    ${e.ended && !e.steps.some(s => s.outcome?.measured) && html`<p>RTO and RPO were not measured. Measuring them requires a switchover or failover, and a database connection for test writes. Configure that connection under <code>endpoints</code>.</p>`}</section>`}`
}
