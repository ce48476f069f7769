// This module has the screen that lists drills, their results and the recovery plans.

import { planButton, reportLink } from '../actions/plan.js'
import { Chart } from '../components/chart.js'
import { actionButton } from '../components/dialog.js'
import { Choice, clusterLink, Section, Title } from '../components/layout.js'
import { renderStatus } from '../components/status.js'
import { Table } from '../components/table.js'
import { url, withQuery } from '../core/api.js'
import { commandLine, formatCount, formatDuration, formatTime, toUnixSeconds } from '../core/format.js'
import { html, joinFirst, link } from '../core/html.js'
import { bodyOf, useLive, usePolled } from '../core/live.js'
import { setParams } from '../core/router.js'
import { canPerform, hasPermission, store } from '../core/store.js'

const wasExecuted = r => ['passed', 'not-measured', 'failed', 'aborted'].includes(r.verdict)
const renderVerdict = r =>
  r &&
  html`${wasExecuted(r) ? link(`#/executions/${r.id}`, renderStatus(r.verdict)) : renderStatus(r.verdict)} ${r.reason}`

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
  const mayRun = kind === 'witness-loss' ? hasPermission('witnesses') : !warning || hasPermission('fence', ...clusters)
  return (
    !running &&
    canPerform('switchover', ...clusters) &&
    html`<div class="row">
    ${actionButton(mayRun, 'Run', {
      title: `Run drill ${name}`,
      text: `The ${kind} drill starts immediately and runs against the live system. ${warning ?? ''}`,
      command: () => ['drill', 'run', name],
      send: async (_, post) => `#/executions/${(await post(`${path}/run`)).id}`,
    })}
    ${actionButton(!!from, 'Skip', {
      title: `Skip drill ${name}`,
      text: `The run that is scheduled for ${formatTime(from)} will be skipped.`,
      command: () => ['drill', 'skip', name],
      async send(_, post) {
        await post(`${path}/skip`, { from })
      },
    })}
  </div>`
  )
}

const secondsPerDay = 86400
const drillRanges = { 30: '30 days', 365: '1 year', all: 'All' }

// DrillCharts compares the measurements of the drills with the current objectives of a cluster.
function DrillCharts({ params, results }) {
  const measured = results.filter(r => r.measured)
  const names = [...new Set(measured.flatMap(r => r.clusters ?? []))].sort()
  const name = names.includes(params.get('cluster')) ? params.get('cluster') : names[0]
  const { overview } = usePolled({ overview: name && withQuery('/v1/overview', { q: name, limit: 1000 }) }, 60)
  if (!name) return html`<p>No drill has measured a recovery time yet.</p>`
  const objectives = bodyOf(overview)?.services.find(s => s.name === name) ?? {}
  const range = Object.hasOwn(drillRanges, params.get('range')) ? params.get('range') : '365'
  const own = measured.filter(r => r.clusters?.includes(name)).sort((a, b) => a.id - b.id)
  const to = toUnixSeconds(store.meta.time)
  const from = range === 'all' ? toUnixSeconds(own[0].time) : to - range * secondsPerDay
  const inRange = own.filter(r => toUnixSeconds(r.time) >= from)
  const renderChart = (title, rows, read, objectiveName, objective) => html`<div><h3>${title}</h3>
    <${Chart} label="${title} of ${name}" kind="bars" unit="seconds" empty="${title} was not measured in this period."
      series=${[{ name: title, points: rows.map(r => [toUnixSeconds(r.time), read(r) ?? 0]) }]}
      limit=${objective != null && { name: `Current ${objectiveName}`, value: objective }} /></div>`
  return html`
    <div class="filters">
      <label>Cluster<select value=${name} onChange=${event => setParams({ cluster: event.target.value })}>
        ${names.map(n => html`<option key=${n} value=${n}>${n}</option>`)}</select></label>
      <${Choice} label="Time range" options=${drillRanges} value=${range} onChange=${value => setParams({ range: value })} />
    </div>
    <div class="pair">
      ${renderChart('Recovery time', inRange, r => r.recovery_time, 'RTO', objectives.rto)}
      ${renderChart(
        'Data loss',
        inRange.filter(r => r.loss_measured),
        r => r.lost_time,
        'RPO',
        objectives.rpo,
      )}
    </div>`
}

export function Drills({ params }) {
  const { drills, history, plans } = useLive({
    drills: '/v1/drills',
    history: hasPermission('read') && '/v1/drills/history',
    plans: '/v1/plans?configured=true',
  })
  const clusterLinks = names => joinFirst(names, clusterLink)
  return html`
    <${Title} text="Drills and reports" />
    <${Section} title="Schedule" response=${drills} command="witnessctl drill list">${body => html`
      <${Table} rows=${body.drills} id=${d => d.name} empty="No drills are configured. Add a drill to test recovery before a real failure." columns=${{
        Drill: d => html`${d.name} <small>${d.kind}</small>`,
        Clusters: d => clusterLinks(d.clusters),
        'Next run': d =>
          d.running
            ? link(`#/executions/${d.running}`, renderStatus('running'))
            : [formatTime(d.from) || 'not scheduled', d.blocked_by].filter(Boolean).join(': '),
        'Last result': d => renderVerdict(d.last) || 'never run',
        Actions: drillActions,
      }} />`}<//>
    ${
      hasPermission('read') &&
      html`<${Section} title="Drill results compared with the objectives" response=${history}>${({ results }) =>
        html`<${DrillCharts} params=${params} results=${results ?? []} />`}<//>
      <${Section} title="Results" response=${history} command="witnessctl drill history">${({
        results,
        not_tested,
        year,
      }) => html`
      <${Table} rows=${results?.toSorted((a, b) => b.id - a.id).slice(0, 50)} id=${r => r.id} empty="No drills have run." columns=${{
        Time: r => formatTime(r.time),
        Drill: r => r.drill,
        Result: renderVerdict,
        'Recovery time': r => r.measured && formatDuration(r.recovery_time),
        'Data loss': r =>
          r.loss_measured && `${formatCount(r.lost_transactions ?? 0, 'transaction')}, ${formatDuration(r.lost_time)}`,
        Report: r => wasExecuted(r) && reportLink(r.id),
      }} />
      ${
        not_tested?.length > 0 &&
        html`<p><b>Not tested in ${year}:</b> ${not_tested.slice(0, 20).join('; ')}${
          not_tested.length > 20 && `; and ${not_tested.length - 20} more`
        }</p>`
      }
      <p><a href="/v1/annual-reports/${year}?format=html" download="drills-${year}.html">Signed report for ${year}</a>, or run <code>${commandLine('report', '--year', year)}</code></p>`}<//>`
    }
    <${Section} title="Plans" response=${plans} command="witnessctl plan list">${body => html`
      <${Table} rows=${body.plans} id=${p => p.name} empty="No custom plans are configured. Switchovers use the plan that Quorate generates for each cluster." columns=${{
        Plan: p => p.name,
        Clusters: p => clusterLinks(p.clusters),
        'Last execution': p => p.last && link(`#/executions/${p.last}`, `execution ${p.last}`),
        Actions: p =>
          planButton(
            canPerform('switchover', ...p.clusters),
            'Run',
            `Run plan ${p.name}`,
            url`/v1/plans/${p.name}/executions`,
            ['plan', 'run', p.name],
            [...new Set(store.witnesses.map(m => m.site).filter(Boolean))],
          ),
      }} />`}<//>`
}
