// This module has two screens. Risks shows the risk analysis of all services. WhatIf predicts the
// impact of losing the components that the user selects.
import { useMemo } from './lib/hooks.js'
import {
  clusterLink,
  componentLink,
  count,
  html,
  joinedFirst,
  link,
  Mark,
  mark,
  moment,
  money,
  remedies,
  Section,
  serviceLink,
  shell,
  Shortened,
  span,
  splitComponent,
  Table,
  Title,
} from './parts.js'
import { got, may, tame, useLive, usePolled } from './witness.js'

const loseQuery = components => new URLSearchParams(components.map(c => ['lose', c]))

// whatIfURL returns the URL of the screen that predicts the loss of the given components.
export const whatIfURL = components => '#/whatif?' + loseQuery(components)

export function Risks() {
  useLive({})
  const { risks, history } = usePolled({ risks: '/v1/risks', history: may('read') && '/v1/risks/history' })
  return html`
    <${Title} text="Risks" />
    <${RiskSections} of=${risks} />
    ${
      may('read') &&
      html`<${Section} title="History" of=${history} command="witnessctl risk history">${({ periods, complete }) => html`
      ${periods.length > 0 && !complete && html`<p>${mark('warning')} Some risks may be missing from this list. The risk history has reached its size limit, or the witnesses have been restored.</p>`}
      <${Shortened} rows=${periods.toReversed()} limit=${10}>${rows => html`
        <${Table} rows=${rows} empty="No risk has been recorded. A risk is recorded after it has existed for one minute." columns=${{
          Opened: p => html`<time>${moment(p.opened_at)}</time>`,
          Closed: p => moment(p.closed_at) || 'open',
          Risk: p => p.text,
        }} />`}<//>`}<//>`
    }`
}

// RiskSections renders a risk analysis, either of one service or of all. An analysis without risks is
// marked as good only if it has covered a service and could assess everything.
export function RiskSections({ of: response, service }) {
  const report = got(response)
  const isComplete = report?.analyzed_services > 0 && !report.unknown.length
  const tone = report && (report.risks.length ? 'warn' : isComplete ? 'good' : 'idle')
  return html`
    <${Section} title="Risks by impact" of=${response} tone=${tone} command=${shell('risk', service && ['--service', service])}>${() => html`
      <p>${
        report.analyzed_services
          ? `Found ${count(report.risks.length, 'risk')} in ${count(report.analyzed_services, 'service')}.`
          : 'Nothing was analyzed, because there are no services that you may view.'
      } ${report.unknown.length > 0 && `${count(report.unknown.length, 'item')} could not be assessed.`}
      ${' '}<small>Analyzed at ${moment(report.analyzed_at)}.</small></p>
      ${renderRisks(report.risks, risk => html`<${Mark} tone="warn">${risk.kind}<//>`)}
      ${
        !service &&
        report.unused_clusters.length > 0 &&
        html`<p>These clusters were not analyzed, because no service depends on them: ${joinedFirst(report.unused_clusters, clusterLink)}</p>`
      }`}<//>
    ${
      report?.unknown.length > 0 &&
      html`<section class="toned idle"><h2>Not assessed</h2>${renderRisks(report.unknown, () => mark('unknown'))}</section>`
    }`
}

const renderRisks = (risks, renderMark) =>
  risks.length > 0 &&
  html`<${Shortened} rows=${risks} limit=${25}>${rows => html`<ol class="list">${rows.map(
    risk => html`<li key=${risk.id}>
    ${renderMark(risk)} ${risk.text}
    <div><small>Affects ${joinedFirst(risk.services, serviceLink)}${risk.tier && ` · tier ${risk.tier}`}${Object.entries(
      risk.cost_per_hour ?? {},
    ).map(([currency, cost]) => ` · ${money(cost, currency)} per hour`)}</small></div>
    <details><summary>Remedy and details</summary>
      ${remedies([{ text: risk.remedy, command: risk.command }])}
      ${risk.details?.map(text => html`<p><small>${text}</small></p>`)}
      ${risk.related && html`<p>The loss of these components has the same effect: ${joinedFirst(risk.related, componentLink)}</p>`}
      ${risk.kind == 'single-point' && risk.component && html`<p>${link(whatIfURL([risk.component]), `What if ${risk.component} is lost?`)}</p>`}
    </details>
  </li>`,
  )}</ol>`}<//>`

// WhatIf keeps the selected components in the URL, so that a prediction can be shared as a link.
export function WhatIf({ params }) {
  const lost = [...new Set(params.getAll('lose').map(tame))]
  useLive({})
  const { components } = usePolled({ components: '/v1/whatif/components' }, 60)
  const { prediction } = usePolled({ prediction: lost.length > 0 && '/v1/whatif?' + loseQuery(lost) }, 30)
  // There can be thousands of options, and the screen is rendered every second.
  const options = useMemo(
    () =>
      Object.entries(Object.groupBy(got(components)?.components ?? [], c => splitComponent(c)[0])).map(
        ([kind, group]) => html`<optgroup key=${kind} label=${kind}>${group.map(c => html`<option key=${c} value=${c}>${c}</option>`)}</optgroup>`,
      ),
    [components],
  )
  function add(event) {
    event.preventDefault()
    location.hash = whatIfURL([...new Set([...lost, event.target.elements.component.value])])
  }
  function remove(component) {
    location.hash = whatIfURL(lost.filter(c => c != component))
    document.querySelector('select')?.focus() // The button that has the focus disappears.
  }
  return html`
    <${Title} text="What-if analysis" />
    <${Section} title="Lost components" of=${components}>${() => html`
      <p>Add each component whose failure you want to simulate. The simulation changes nothing.</p>
      <form class="row" onSubmit=${add}>
        <label>Component<select name="component" required><option value="">Select a component</option>${options}</select></label>
        <button>Add</button>
      </form>
      <div class="row">${lost.map(
        c => html`<button key=${c} type="button" class="removable" aria-label="Remove ${c}" onClick=${() => remove(c)}>${c}</button>`,
      )}</div>`}<//>
    ${
      lost.length > 0 &&
      html`<${Section} title="Prediction" of=${prediction} command=${shell('whatif', ...lost.map(c => ['--lose', c]))}>${result => html`
      <p class="lead" role="status">${result.summary}</p>
      ${result.lost_witnesses.length > 0 && html`<p>Lost witnesses: ${result.lost_witnesses.join(', ')}</p>`}
      ${renderImpacts([...result.clusters, ...result.services])}
      ${result.unaffected_clusters > 0 && html`<p>${count(result.unaffected_clusters, 'cluster')} would be unaffected.</p>`}`}<//>`
    }`
}

// renderImpacts lists the outages in their order of recovery, and then everything else.
const renderImpacts = impacts =>
  html`<${Shortened} rows=${impacts.toSorted((a, b) => (a.order ?? impacts.length + 1) - (b.order ?? impacts.length + 1))}>${rows => html`
    <${Table} rows=${rows} id=${i => i.component} columns=${{
      'In order of recovery': i => html`${i.order && `${i.order}. `}${componentLink(i.component)}`,
      Outcome: i => html`${mark(i.outcome)}${i.assumption ? ' (relies on an assumption)' : i.untested && ' (untested device)'}`,
      Outage: formatOutage,
      'Data loss': i => i.data_loss.text,
      RTO: i => renderVerdict(i.rto),
      RPO: i => renderVerdict(i.rpo),
      Reason: i => (i.source && i.source != i.component ? `${i.source}: ${i.reason}` : i.reason),
    }} />`}<//>`

function formatOutage({ order, seconds, outcome }) {
  if (!order) return 'none'
  if (seconds) return `about ${span(Math.max(1, Math.round(seconds)))}`
  return ['unknown', 'pauses', 'fails-over'].includes(outcome) ? 'unknown' : 'until repaired'
}

const renderVerdict = ({ verdict, seconds }) =>
  seconds != null && html`<${Mark} word=${verdict} tone=${verdict == 'missed' ? 'bad' : undefined} /><div><small>objective ${span(seconds)}</small></div>`
