// This module has the screen that shows the risk analysis of all services.

import { clusterLink, componentLink, renderNextSteps, Section, serviceLink, Title } from '../components/layout.js'
import { renderStatus, Status } from '../components/status.js'
import { FilteredList, Shortened, Table } from '../components/table.js'
import { commandLine, formatCount, formatMoney, formatTime } from '../core/format.js'
import { html, joinFirst, link } from '../core/html.js'
import { bodyOf, useLive, usePolled } from '../core/live.js'
import { whatIfURL } from '../core/router.js'
import { hasPermission } from '../core/store.js'

export function Risks({ params }) {
  useLive({})
  const { risks, history } = usePolled({ risks: '/v1/risks', history: hasPermission('read') && '/v1/risks/history' })
  return html`
    <${Title} text="Risks" />
    <${RiskSections} response=${risks} params=${params} />
    ${
      hasPermission('read') &&
      html`<${Section} title="History" response=${history} command="witnessctl risk history">${({
        periods,
        complete,
      }) => html`
      ${periods.length > 0 && !complete && html`<p>${renderStatus('warning')} This history may be incomplete. Either it reached its size limit, or the witnesses were restored from a backup.</p>`}
      <${Shortened} rows=${periods.toReversed()} limit=${10}>${rows => html`
        <${Table} rows=${rows} empty="No risk has been recorded. A risk is recorded after it has existed for one minute." columns=${{
          Opened: p => html`<time>${formatTime(p.opened_at)}</time>`,
          Closed: p => formatTime(p.closed_at) || 'open',
          Risk: p => p.text,
        }} />`}<//>`}<//>`
    }`
}

// RiskSections renders a risk analysis, either of one service or of all. An analysis without risks is
// marked as good only if it has covered a service and could assess everything. With params, the
// risks can be searched and filtered.
export function RiskSections({ response, service, params }) {
  const report = bodyOf(response)
  const isComplete = report?.analyzed_services > 0 && !report.unknown.length
  const tone = report && (report.risks.length ? 'warn' : isComplete ? 'good' : 'idle')
  return html`
    <${Section} title="Risks by impact" response=${response} tone=${tone} command=${commandLine('risk', service && ['--service', service])}>${() => html`
      <p>${
        report.analyzed_services
          ? `Found ${formatCount(report.risks.length, 'risk')} in ${formatCount(report.analyzed_services, 'service')}.`
          : 'Nothing was analyzed, because there are no services that you may view.'
      } ${report.unknown.length > 0 && `${formatCount(report.unknown.length, 'other possible risk')} could not be assessed.`}
      ${' '}<small>Analyzed at ${formatTime(report.analyzed_at)}.</small></p>
      ${
        params
          ? html`<${FilteredList} params=${params} rows=${report.risks} pageSize=${25}
              searchText=${risk => [risk.text, risk.services, risk.component]}
              filters=${{ Kind: risk => risk.kind, Tier: risk => risk.tier, Service: risk => risk.services }}>${rows =>
                renderRisks(rows, renderKind)}<//>`
          : renderRisks(report.risks, renderKind)
      }
      ${
        !service &&
        report.unused_clusters.length > 0 &&
        html`<p>These clusters were not analyzed, because no service depends on them: ${joinFirst(report.unused_clusters, clusterLink)}</p>`
      }`}<//>
    ${
      report?.unknown.length > 0 &&
      html`<section class="toned idle"><h2>Not assessed</h2>${renderRisks(report.unknown, () => renderStatus('unknown'))}</section>`
    }`
}

const renderKind = risk => html`<${Status} tone="warn">${risk.kind}<//>`

const renderRisks = (risks, renderMark) =>
  risks.length > 0 &&
  html`<${Shortened} rows=${risks} limit=${25}>${rows =>
    html`<ol class="list">${rows.map(
      risk => html`<li key=${risk.id}>
    ${renderMark(risk)} ${risk.text}
    <div><small>Affects ${joinFirst(risk.services, serviceLink)}${risk.tier && ` · tier ${risk.tier}`}${Object.entries(
      risk.cost_per_hour ?? {},
    ).map(([currency, cost]) => ` · ${formatMoney(cost, currency)} per hour`)}</small></div>
    <details><summary>Remedy and details</summary>
      ${renderNextSteps([{ text: risk.remedy, command: risk.command }])}
      ${risk.details?.map(text => html`<p><small>${text}</small></p>`)}
      ${risk.related && html`<p>This risk also applies to the loss of any of these components: ${joinFirst(risk.related, componentLink)}</p>`}
      ${risk.kind === 'single-point' && risk.component && html`<p>${link(whatIfURL([risk.component]), `What if ${risk.component} is lost?`)}</p>`}
    </details>
  </li>`,
    )}</ol>`}<//>`
