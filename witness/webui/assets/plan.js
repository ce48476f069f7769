// This module has the actions for plans, executions and approval steps, and the screen that lists
// drills and their reports.
import { action, simple } from './action.js'
import { Section, Table, Title, amount, clusterLink, html, joinedFirst, link, mark, moment, shell, span } from './parts.js'
import { can, got, known, may, url, useLive } from './witness.js'

// gateActions returns the Approve and Deny buttons of an approval step or a fence request. Any
// approver may deny. The witness reports in can_approve whether this user may approve, because the
// approval may require a second user or specific users.
export function gateActions({ execution, request, step, text, clusters, can_approve }) {
  return ['Approve', 'Deny'].map(label => {
    const verb = label.toLowerCase()
    const isAllowed = can('approve', ...clusters) && (can_approve || label == 'Deny')
    return action(
      isAllowed,
      label,
      !execution
        ? simple(`${label} request ${request}`, text, `/v1/requests/${request}/${verb}`, 'fence', verb, request)
        : {
            title: `${label} step ${step} of execution ${execution}`,
            text,
            command: () => ['execution', verb, execution, '--step', step],
            async send(_, post) {
              await post(`/v1/executions/${execution}/${verb}`, { step })
            },
          },
    )
  })
}

// executionActions returns the buttons that apply to an execution in its current state.
export function executionActions(execution, clusters) {
  const { id } = execution
  const allowed = can('switchover', ...clusters)
  const path = '/v1/executions/' + id
  const running = execution.state == 'running'
  const simpleOperation = (label, text) =>
    simple(`${label} execution ${id}`, text, `${path}/${label.toLowerCase()}`, 'execution', label.toLowerCase(), id)
  // A witness accepts an abort even without a quorum, because that is when it is needed most.
  const canAbort = may('switchover', ...clusters) && !known.lost && running
  const isCompletedPlan = execution.state == 'completed' && !execution.drill
  const canFailBack = allowed && isCompletedPlan && execution.targets?.some(target => target.to)
  return [
    action(
      allowed && running && !execution.paused,
      'Pause',
      simpleOperation(
        'Pause',
        'Running steps finish, but no new steps start. ' +
          'A switchover that is already draining clients still completes. To stop it, use Abort. ' +
          'If the plan stays paused for a total of one hour, it is aborted automatically.',
      ),
    ),
    action(
      allowed && running && execution.paused,
      'Resume',
      simpleOperation('Resume', 'The plan continues with its next steps.'),
    ),
    action(canAbort, 'Abort', {
      title: `Abort execution ${id}`,
      text: 'No new steps start. Client connections that the plan has paused at a proxy are resumed.',
      fields: (_, set) =>
        html`<label><input type="checkbox" onChange=${set('rollback')} /> Roll back to the original primaries</label>`,
      command: ({ rollback }) => ['execution', 'abort', id, rollback && '--rollback'],
      async send({ rollback }, post) {
        await post(path + '/abort', { rollback })
      },
    }),
    startPlan(canFailBack, 'Fail back', `Fail back execution ${id}`, path + '/failback', ['execution', 'failback', id]),
  ]
}

// startPlan returns a button that previews a plan with a dry run, and then starts exactly that plan.
// The witness rejects the request if the plan or a primary has changed since the preview. The
// idempotency key ensures that a request that is sent twice starts only one execution.
export const startPlan = (allowed, label, title, path, command, targets) =>
  action(allowed, label, {
    title,
    text: 'Clients will briefly be unable to write while the primary changes.',
    fields: (_, set) =>
      targets &&
      html`<label class="field">Target<select onChange=${set('to')}>
    <option value="">Best replica</option>${targets.map(name => html`<option>${name}</option>`)}
  </select></label>`,
    command: ({ to }) => [...command, ...(to ? ['--to', to] : [])],
    preview: async ({ to }, post) => ({
      ...(await post(path, { to, dry_run: true })),
      key: crypto.getRandomValues(new Uint32Array(4)).join('-'),
    }),
    show: ({ execution: e, forecasts, previous_durations: previousDurations }) => html`
    <${Table} rows=${e.targets} columns=${{
      Cluster: a => a.cluster,
      Primary: a => a.to && `${a.from || '?'} → ${a.to}`,
      'Replication lag': a => {
        const f = forecasts?.find(f => f.cluster == a.cluster)?.expected
        return f && (f.ineligible_reason || (f.measured ? span(f.lag) : amount(f.lag_bytes, 'bytes')))
      },
    }} />
    <p>Steps: ${e.steps.map(s => s.id).join(', ')}.${
      previousDurations?.length > 0 && ` Previous executions took ${previousDurations.map(span).join(', ')}.`
    }</p>
    ${[...(e.preconditions ?? []), ...e.steps.flatMap(s => s.outcome?.findings ?? [])]
      .filter(f => f.verdict == 'no')
      .map(f => html`<p class="fault">${f.text} (${f.rule})</p>`)}`,
    async send({ to }, post, { execution, key }) {
      return '#/executions/' + (await post(path, { to, hash: execution.hash }, { 'Idempotency-Key': key })).execution.id
    },
  })

// report returns a download link for a report, so that the browser saves the signed bytes unchanged.
export const report = id => html`<a href="/v1/reports/${id}?format=html" download="report-${id}.html">Signed report</a>`

const wasExecuted = r => ['passed', 'not-measured', 'failed', 'aborted'].includes(r.verdict)
const renderVerdict = r =>
  r && html`${wasExecuted(r) ? link('#/executions/' + r.id, mark(r.verdict)) : mark(r.verdict)} ${r.reason}`

// These kinds of drills can lead to a power-off, so they also require the fence permission. The text
// is shown before such a drill starts.
const powerOffWarnings = {
  'fence-test': 'It powers a host off.',
  partition: 'It isolates hosts from the other members and the witnesses, which can cause a failover and a power-off.',
  delay: 'It delays the network traffic of hosts, which can cause a failover and a power-off.',
}

function drillActions({ name, kind, clusters, from, running }) {
  const path = url`/v1/drills/${name}`
  const warning = powerOffWarnings[kind]
  const mayRun = kind == 'witness-loss' ? may('witnesses') : !warning || may('fence', ...clusters)
  return (
    !running &&
    can('switchover', ...clusters) &&
    html`<div class="row">
    ${action(mayRun, 'Run', {
      title: `Run drill ${name}`,
      text: `The ${kind} drill starts immediately and runs against the live system. ${warning ?? ''}`,
      command: () => ['drill', 'run', name],
      send: async (_, post) => '#/executions/' + (await post(path + '/run')).id,
    })}
    ${action(!!from, 'Skip', {
      title: `Skip drill ${name}`,
      text: `The run that is scheduled for ${moment(from)} will be skipped.`,
      command: () => ['drill', 'skip', name],
      async send(_, post) {
        await post(path + '/skip', { from })
      },
    })}
  </div>`
  )
}

export function Drills() {
  const { drills, history, plans } = useLive({
    drills: '/v1/drills',
    history: may('read') && '/v1/drills/history',
    plans: '/v1/plans?configured=true',
  })
  const clusterLinks = names => joinedFirst(names, clusterLink)
  return html`
    <${Title} text="Drills and reports" />
    <${Section} title="Schedule" of=${drills} command="witnessctl drill list">${body => html`
      <${Table} rows=${body.drills} id=${d => d.name} empty="No drills are configured. Add a drill to test recovery before a real failure." columns=${{
        Drill: d => html`${d.name} <small>${d.kind}</small>`,
        Clusters: d => clusterLinks(d.clusters),
        'Next run': d =>
          d.running
            ? link('#/executions/' + d.running, mark('running'))
            : [moment(d.from) || 'not scheduled', d.blocked_by].filter(Boolean).join(': '),
        'Last result': d => renderVerdict(d.last) || 'never run',
        Actions: drillActions,
      }} />`}<//>
    ${
      may('read') &&
      html`<${Section} title="Results" of=${history} command="witnessctl drill history">${({
        results,
        not_tested,
        year,
      }) => html`
      <${Table} rows=${results?.toSorted((a, b) => b.id - a.id).slice(0, 50)} id=${r => r.id} empty="No drills have run." columns=${{
        Time: r => moment(r.time),
        Drill: r => r.drill,
        Result: renderVerdict,
        'Recovery time': r => r.measured && span(r.recovery_time),
        'Data loss': r => r.loss_measured && `${r.lost_transactions ?? 0} transactions, ${span(r.lost_time)}`,
        Report: r => wasExecuted(r) && report(r.id),
      }} />
      ${
        not_tested?.length > 0 &&
        html`<p><b>Not tested in ${year}:</b> ${not_tested.slice(0, 20).join('; ')}${
          not_tested.length > 20 && `; and ${not_tested.length - 20} more`
        }</p>`
      }
      <p><a href="/v1/annual-reports/${year}?format=html" download="drills-${year}.html">Signed report for ${year}</a>, or run <code>${shell('report', '--year', year)}</code></p>`}<//>`
    }
    <${Section} title="Plans" of=${plans} command="witnessctl plan list">${body => html`
      <${Table} rows=${body.plans} id=${p => p.name} empty="No custom plans are configured. Switchovers use the plan that Quorate generates for each cluster." columns=${{
        Plan: p => p.name,
        Clusters: p => clusterLinks(p.clusters),
        'Last execution': p => p.last && link('#/executions/' + p.last, `execution ${p.last}`),
        Actions: p =>
          startPlan(
            can('switchover', ...p.clusters),
            'Run',
            `Run plan ${p.name}`,
            url`/v1/plans/${p.name}/executions`,
            ['plan', 'run', p.name],
            [...new Set(known.members.map(m => m.site).filter(Boolean))],
          ),
      }} />`}<//>`
}
