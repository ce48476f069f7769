// This module has two screens. Services lists the business services. Service shows one of them with
// its objectives, dependencies, risks and runbook. Both offer the service level reports.

import { Chart } from '../components/chart.js'
import { actionButton } from '../components/dialog.js'
import {
  clusterLink,
  componentLink,
  Reason,
  renderFacts,
  Section,
  serviceLink,
  splitComponent,
  Title,
} from '../components/layout.js'
import { objectivesResult, renderStatus, toneOf, worstFirst } from '../components/status.js'
import { FilteredList, Table } from '../components/table.js'
import { url, withQuery } from '../core/api.js'
import {
  commandLine,
  formatCount,
  formatDuration,
  formatMoney,
  formatObjectives,
  formatRequester,
  formatTime,
  toUnixSeconds,
} from '../core/format.js'
import { html, joinFirst, link } from '../core/html.js'
import { bodyOf, useLive, usePolled } from '../core/live.js'
import { setParams, whatIfURL } from '../core/router.js'
import { canPerform, hasPermission } from '../core/store.js'
import { useState } from '../lib/hooks.js'
import { RiskSections } from './risk.js'

const drillStatus = ({ status }) => (status === 'not-required' ? 'not required' : renderStatus(status))

export function Services({ params }) {
  const { services } = useLive({ services: '/v1/services' })
  const { availability } = usePolled({ availability: '/v1/availability' })
  const levels = new Map(bodyOf(availability)?.services.map(level => [level.service, level]))
  return html`
    <${Title} text="Services" />
    <${Section} title="Business services" response=${services} command="witnessctl service list">${body => html`
      <${FilteredList} params=${params} rows=${worstFirst(body.services, s => [s.status])}
        empty="There are no services that you may view. To define a service, see docs/guides/services.md."
        searchText=${s => [s.name, s.owner, s.depends_on]}
        filters=${{ Status: s => s.status, Tier: s => s.tier, Owner: s => s.owner }}>${rows => html`
        <${Table} rows=${rows} id=${s => s.name} columns=${{
          Service: s =>
            html`${serviceLink(s.name)} <small>${s.tier} ${s.environment !== 'production' && s.environment}</small>`,
          Status: s => renderStatus(s.status),
          Reason: s => html`<${Reason} text=${s.reason} />`,
          Owner: s => s.owner,
          Objectives: formatObjectives,
          'Objectives this month': s => levels.has(s.name) && renderStatus(objectivesResult(levels.get(s.name))),
          Drill: s => drillStatus(s.drill),
        }} />`}<//>`}<//>
    <${Reports} />`
}

export function Service({ names: [name], params }) {
  const path = url`/v1/services/${name}`
  const { one: response } = useLive({ one: path })
  const { service, spec, dependencies, dependents } = bodyOf(response) ?? {}
  const { risks } = usePolled({ risks: service && withQuery('/v1/risks', { service: name }) })
  return html`
    <${Title} text="Service ${name}" status=${service?.status}>${service && link(whatIfURL([`service:${name}`]), 'What if this service stops?')}<//>
    <div class="pair">
      <${Section} title="Status" response=${response} tone=${service && toneOf(service.status)} command=${commandLine('service', 'show', name)}>${() => html`
        <div class="lead"><${Reason} text=${service.reason} /></div>
        ${renderFacts({
          Tier: service.tier ?? 'none',
          Environment: service.environment,
          Drill: drillStatus(service.drill),
          'Last drill': formatTime(service.drill.last),
          'Clusters that need a drill': joinFirst(service.drill.overdue_clusters, clusterLink),
        })}`}<//>
      ${service && renderObjectives(service, spec)}
    </div>
    ${
      service &&
      html`
      <${Availability} name=${name} month=${params.get('month')} />
      <div class="pair">${renderImpact(spec)}${renderContacts(spec)}</div>
      <section><h2>Dependencies in start order</h2>
        <${Table} rows=${dependencies} id=${d => d.component} columns=${{
          Dependency: d => html`${componentLink(d.component)} <small>${!d.direct && 'indirect'}</small>`,
          Status: d => renderStatus(d.status),
          Reason: d => d.reason,
        }} />
        ${renderFacts({ 'Services that depend on this service': joinFirst(dependents, serviceLink, 50) || 'none that you may view' })}
      </section>
      <${Runbook} name=${name} dependencies=${dependencies} />
      <${RiskSections} response=${risks} service=${name} />
      <${Reports} />`
    }`
}

const notSet = 'not set'
const secondsPerDay = 86400

// downtimeByDay returns one data point for each day of a period, in UTC. An outage that spans midnight
// is divided between the days.
function downtimeByDay({ from, until }, outages) {
  const points = []
  for (let day = toUnixSeconds(from); day < toUnixSeconds(until); day += secondsPerDay) {
    const downtimeOf = outage => {
      const [start, end] = [toUnixSeconds(outage.start), toUnixSeconds(outage.end)]
      const overlap = Math.min(end, day + secondsPerDay) - Math.max(start, day)
      return overlap > 0 ? (outage.downtime_seconds * overlap) / (end - start) : 0
    }
    // A day without observed downtime gets no value, because it may not have been observed at all.
    points.push([day, outages.reduce((sum, outage) => sum + downtimeOf(outage), 0) || null])
  }
  return points
}

// formatShare rounds down, so that the shortest outage does not appear as 100%.
const formatShare = (part, whole) => `${Math.floor((100_000 * part) / whole) / 1000}%`

function Availability({ name, month }) {
  const { availability } = usePolled({ availability: withQuery('/v1/availability', { service: name, month }) })
  const body = bodyOf(availability)
  const monthSelect =
    body?.month &&
    html`<label>Month<select value=${body.month} onChange=${event => setParams({ month: event.target.value })}>
      ${body.months.toReversed().map(m => html`<option key=${m} value=${m}>${m}</option>`)}</select></label>`
  return html`<${Section} title="Availability" response=${availability} controls=${monthSelect}>${({
    services: [level],
  }) => {
    const observed = level ? level.available_seconds + level.downtime_seconds : 0
    if (!observed) {
      return html`<p>${renderStatus('unknown')} The availability was not measured. To measure it, see docs/guides/service-reports.md.</p>`
    }
    return html`
      ${renderFacts({
        'Availability while observed': formatShare(level.available_seconds, observed),
        Observed: `${formatDuration(Math.round(observed))} of ${formatDuration(observed + level.unobserved_seconds)}`,
        Downtime: `${formatDuration(level.downtime_seconds)} in ${formatCount(level.outages_total, 'outage')}`,
        [level.target_percent ? `Target of ${level.target_percent}%` : 'Availability target']: renderStatus(
          level.availability_result,
        ),
        RTO: renderStatus(level.rto_result),
        RPO: renderStatus(level.rpo_result),
      })}
      <h3>Observed downtime per day</h3>
      <${Chart} label="Observed downtime of ${name} per day" kind="bars" unit="seconds" timeFormat="day"
        empty="No downtime was observed in this month."
        series=${[{ name: 'Observed downtime', points: downtimeByDay(body, level.outages) }]} />
      ${
        level.outages_total > level.outages.length &&
        html`<p class="muted">The chart omits ${formatCount(level.outages_total - level.outages.length, 'outage')} whose details are no longer stored.</p>`
      }`
  }}<//>`
}

const renderObjectives = (service, { availability_target: target, objectives_agreed: agreed, residency }) => html`
  <section><h2>Objectives and data residency</h2>
    ${renderFacts({
      RTO: service.rto ? formatDuration(service.rto) : notSet,
      RPO: service.rpo != null ? formatDuration(service.rpo) : notSet,
      'Availability per month': target ? `${target}%` : notSet,
      'Agreed by': agreed ? `${agreed.by} on ${agreed.on}` : 'not recorded',
      'Drill interval': service.drill.interval && formatDuration(service.drill.interval),
      'Maximum backup age': service.max_backup_age && formatDuration(service.max_backup_age),
      'Backup retention': service.backup_retention && formatDuration(service.backup_retention),
      'Jurisdictions for the primary': (residency?.primary ?? residency?.replicas)?.join(', ') ?? notSet,
      'Jurisdictions for replicas': residency?.replicas?.join(', ') ?? notSet,
    })}
  </section>`

const renderImpact = ({ impact = {} }) => html`
  <section><h2>Impact of downtime</h2>
    ${renderFacts({
      'Cost per hour': formatMoney(impact.cost_per_hour, impact.currency),
      Operational: impact.operational ?? 'unknown',
      Regulatory: impact.regulatory ?? 'unknown',
    })}
  </section>`

// trimDuration removes the zeros at the end of a duration from the configuration, such as 1h0m0s.
const trimDuration = text => text.replace(/(?<=[hm])(0m)?0s$/, '')

const renderContacts = spec => html`
  <section><h2>Contacts</h2>
    ${renderFacts({ Owner: spec.owner ?? notSet, 'Authorized to declare an outage': spec.outage_declared_by?.join(', ') ?? notSet })}
    <${Table} rows=${spec.escalation} empty="No escalation path is configured." columns=${{
      'Escalate to': step => step.contact,
      When: step => (step.after ? `after ${trimDuration(step.after)}` : 'immediately'),
    }} />
  </section>`

const signOffTexts = {
  unsigned: 'This runbook has never been signed off.',
  current: 'This runbook has not changed since its sign-off.',
  changed: 'This runbook has changed since its sign-off.',
}
const omittedChangesTexts = {
  restricted: 'Some changes are not listed, because your role does not allow you to view them.',
  'not-stored': 'The changes cannot be listed, because the signed content was too large to store for comparison.',
}

// Runbook offers the runbook of a service, and shows its changes since the last sign-off. The witness
// refuses a sign-off if the runbook has changed again since the displayed revision.
function Runbook({ name, dependencies }) {
  const path = url`/v1/services/${name}/runbook`
  // The witness simulates failures for each runbook, so the request is repeated less often.
  const { runbook } = usePolled({ runbook: path }, 30)
  const clusters = dependencies
    .map(d => splitComponent(d.component))
    .flatMap(([kind, n]) => (kind === 'cluster' ? [n] : []))
  return html`<${Section} title="Runbook" response=${runbook} command=${commandLine('service', 'runbook', name)}>${({
    runbook: { sign_off: s },
  }) => html`
    <p>${renderStatus(s.status)} ${signOffTexts[s.status]}</p>
    ${renderFacts({
      Revision: html`<code>${s.revision}</code>`,
      'Last sign-off': formatTime(s.signed_at),
      'Signed off by': formatRequester({ ...s, by: s.signed_by }),
    })}
    <${Table} rows=${s.changes} columns=${{
      Changed: c => c.subject,
      Setting: c => c.setting ?? 'all',
      'Signed off': c => c.setting && (c.before ?? notSet),
      Now: c => (c.setting ? (c.after ?? notSet) : c.kind),
    }} />
    ${s.changes_omitted && html`<p>${renderStatus('warning')} ${omittedChangesTexts[s.changes_omitted]}</p>`}
    <div class="row">
      <a class="button" href="${path}/document?format=html" download="runbook-${name}.html">Download as HTML</a>
      <a class="button" href="${path}/document?format=markdown" download="runbook-${name}.md">Download as Markdown</a>
      ${actionButton(s.status !== 'current' && canPerform('approve', ...clusters), 'Sign off', {
        title: `Sign off the runbook of ${name}`,
        text: `You confirm that you have reviewed revision ${s.revision}. Check that your copy of the runbook shows the same revision.`,
        command: () => ['service', 'sign-off', name, s.revision],
        async send(_, post) {
          await post(`${path}/sign-off`, { revision: s.revision })
        },
      })}
    </div>`}<//>`
}

// Reports offers the service level report of each month that has a record. A report covers all
// services, so only users who may read all clusters can get it.
function Reports() {
  const [chosenMonth, setChosenMonth] = useState()
  const { reports } = usePolled({ reports: hasPermission('read') && '/v1/service-reports' })
  const months = bodyOf(reports)?.months.toReversed() ?? []
  const month = months.includes(chosenMonth) ? chosenMonth : months[0]
  return (
    hasPermission('read') &&
    html`<${Section} title="Service level reports" response=${reports} command=${commandLine('service', 'report', month && ['--month', month])}>${() =>
      !month
        ? html`<p>There is no report, because no availability has been recorded yet.</p>`
        : html`<p>Each signed report covers all services. The report of the current month is partial.</p>
      <form class="row">
        <label>Month<select value=${month} onChange=${event => setChosenMonth(event.target.value)}>${months.map(m => html`<option key=${m}>${m}</option>`)}</select></label>
        ${['html', 'json', 'csv', 'zip'].map(
          format =>
            html`<a class="button" href="/v1/service-reports/${month}?format=${format}" download="service-report-${month}.${format}">Report as ${format.toUpperCase()}</a>`,
        )}
      </form>`}<//>`
  )
}
