// This module has two screens. Services lists the business services. Service shows one of them with
// its objectives, dependencies, risks and runbook. Both offer the service level reports.
import { useState } from './lib/hooks.js'
import { action } from './action.js'
import { formatObjectives } from './now.js'
import {
  clusterLink,
  componentLink,
  facts,
  html,
  joinedFirst,
  link,
  mark,
  moment,
  money,
  person,
  Section,
  serviceLink,
  shell,
  Shortened,
  span,
  splitComponent,
  Table,
  Title,
  toneOf,
  worstFirst,
} from './parts.js'
import { RiskSections, whatIfURL } from './risk.js'
import { can, got, may, query, url, useLive, usePolled } from './witness.js'

const drillStatus = ({ status }) => (status == 'not-required' ? 'not required' : mark(status))

export function Services() {
  const { services } = useLive({ services: '/v1/services' })
  return html`
    <${Title} text="Services" />
    <${Section} title="Business services" of=${services} command="witnessctl service list">${body => html`
      <${Shortened} rows=${worstFirst(body.services, s => [s.status])}>${rows => html`
        <${Table} rows=${rows} id=${s => s.name} empty="There are no services that you may view. To define a service, see docs/guides/services.md." columns=${{
          Service: s => html`${serviceLink(s.name)} <small>${s.tier} ${s.environment != 'production' && s.environment}</small>`,
          Status: s => mark(s.status),
          Reason: s => s.reason,
          Owner: s => s.owner,
          Objectives: formatObjectives,
          Drill: s => drillStatus(s.drill),
        }} />`}<//>`}<//>
    <${Reports} />`
}

export function Service({ names: [name] }) {
  const path = url`/v1/services/${name}`
  const { one: response } = useLive({ one: path })
  const { service, spec, dependencies, dependents } = got(response) ?? {}
  const { risks } = usePolled({ risks: service && query('/v1/risks', { service: name }) })
  return html`
    <${Title} text="Service ${name}" word=${service?.status}>${service && link(whatIfURL(['service:' + name]), 'What if this service stops?')}<//>
    <div class="pair">
      <${Section} title="Status" of=${response} tone=${service && toneOf(service.status)} command=${shell('service', 'show', name)}>${() => html`
        <p class="lead">${service.reason}</p>
        ${facts({
          Tier: service.tier ?? 'none',
          Environment: service.environment,
          Drill: drillStatus(service.drill),
          'Last drill': moment(service.drill.last),
          'Clusters that need a drill': joinedFirst(service.drill.overdue_clusters, clusterLink),
        })}`}<//>
      ${service && renderObjectives(service, spec)}
    </div>
    ${
      service &&
      html`
      <div class="pair">${renderImpact(spec)}${renderContacts(spec)}</div>
      <section><h2>Dependencies in start order</h2>
        <${Table} rows=${dependencies} id=${d => d.component} columns=${{
          Dependency: d => html`${componentLink(d.component)} <small>${!d.direct && 'indirect'}</small>`,
          Status: d => mark(d.status),
          Reason: d => d.reason,
        }} />
        ${facts({ 'Services that depend on this service': joinedFirst(dependents, serviceLink, 50) || 'none that you may view' })}
      </section>
      <${Runbook} name=${name} dependencies=${dependencies} />
      <${RiskSections} of=${risks} service=${name} />
      <${Reports} />`
    }`
}

const notSet = 'not set'

const renderObjectives = (service, { availability_target: target, objectives_agreed: agreed, residency }) => html`
  <section><h2>Objectives and data residency</h2>
    ${facts({
      RTO: service.rto ? span(service.rto) : notSet,
      RPO: service.rpo != null ? span(service.rpo) : notSet,
      'Availability per month': target ? `${target}%` : notSet,
      'Agreed by': agreed ? `${agreed.by} on ${agreed.on}` : 'not recorded',
      'Drill interval': service.drill.interval && span(service.drill.interval),
      'Maximum backup age': service.max_backup_age && span(service.max_backup_age),
      'Backup retention': service.backup_retention && span(service.backup_retention),
      'Jurisdictions for the primary': (residency?.primary ?? residency?.replicas)?.join(', ') ?? notSet,
      'Jurisdictions for replicas': residency?.replicas?.join(', ') ?? notSet,
    })}
  </section>`

const renderImpact = ({ impact = {} }) => html`
  <section><h2>Impact of downtime</h2>
    ${facts({
      'Cost per hour': money(impact.cost_per_hour, impact.currency),
      Operational: impact.operational ?? 'unknown',
      Regulatory: impact.regulatory ?? 'unknown',
    })}
  </section>`

// trimDuration removes the zeros at the end of a duration from the configuration, such as 1h0m0s.
const trimDuration = text => text.replace(/(?<=[hm])(0m)?0s$/, '')

const renderContacts = spec => html`
  <section><h2>Contacts</h2>
    ${facts({ Owner: spec.owner ?? notSet, 'May declare an outage': spec.outage_declared_by?.join(', ') ?? notSet })}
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
  const clusters = dependencies.map(d => splitComponent(d.component)).flatMap(([kind, n]) => (kind == 'cluster' ? [n] : []))
  return html`<${Section} title="Runbook" of=${runbook} command=${shell('service', 'runbook', name)}>${({ runbook: { sign_off: s } }) => html`
    <p>${mark(s.status)} ${signOffTexts[s.status]}</p>
    ${facts({
      Revision: html`<code>${s.revision}</code>`,
      'Last sign-off': moment(s.signed_at),
      'Signed off by': person({ ...s, by: s.signed_by }),
    })}
    <${Table} rows=${s.changes} columns=${{
      Changed: c => c.subject,
      Setting: c => c.setting ?? 'all',
      'Signed off': c => c.setting && (c.before ?? notSet),
      Now: c => (c.setting ? (c.after ?? notSet) : c.kind),
    }} />
    ${s.changes_omitted && html`<p>${mark('warning')} ${omittedChangesTexts[s.changes_omitted]}</p>`}
    <div class="row">
      <a class="button" href="${path}/document?format=html" download="runbook-${name}.html">Download as HTML</a>
      <a class="button" href="${path}/document?format=markdown" download="runbook-${name}.md">Download as Markdown</a>
      ${action(s.status != 'current' && can('approve', ...clusters), 'Sign off', {
        title: `Sign off the runbook of ${name}`,
        text: `You confirm that you have reviewed revision ${s.revision}. Check that your copy of the runbook shows the same revision.`,
        command: () => ['service', 'sign-off', name, s.revision],
        async send(_, post) {
          await post(path + '/sign-off', { revision: s.revision })
        },
      })}
    </div>`}<//>`
}

// Reports offers the service level report of each month that has a record. A report covers all
// services, so only users who may read all clusters can get it.
function Reports() {
  const [chosenMonth, setChosenMonth] = useState()
  const { reports } = usePolled({ reports: may('read') && '/v1/service-reports' })
  const months = got(reports)?.months.toReversed() ?? []
  const month = months.includes(chosenMonth) ? chosenMonth : months[0]
  return (
    may('read') &&
    html`<${Section} title="Service level reports" of=${reports} command=${shell('service', 'report', month && ['--month', month])}>${() =>
      !month
        ? html`<p>There is no report, because no availability has been recorded yet.</p>`
        : html`<p>Each signed report covers all services. The report of the current month is partial.</p>
      <form class="row">
        <label>Month<select value=${month} onChange=${event => setChosenMonth(event.target.value)}>${months.map(m => html`<option key=${m}>${m}</option>`)}</select></label>
        ${['html', 'json', 'csv', 'zip'].map(
          format => html`<a class="button" href="/v1/service-reports/${month}?format=${format}" download="service-report-${month}.${format}">Report as ${format.toUpperCase()}</a>`,
        )}
      </form>`}<//>`
  )
}
