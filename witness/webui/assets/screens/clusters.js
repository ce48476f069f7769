// This module has the list of clusters. The witness filters and pages it, because there can be thousands.

import { Command, clusterLink, Loaded, Reason, Title } from '../components/layout.js'
import { healthStatuses, renderStatus } from '../components/status.js'
import { FilterSelect, Filters, offsetOf, Pager, SearchField, Table } from '../components/table.js'
import { withQuery } from '../core/api.js'
import { formatAge, formatObjectives } from '../core/format.js'
import { html, link } from '../core/html.js'
import { useLive } from '../core/live.js'

const pageSize = 50

// renderLastDrill shows what the last drill of a cluster measured. Its result links to the execution.
function renderLastDrill({ drill, rto, rpo }) {
  if (!drill) return (rto != null || rpo != null) && 'never tested'
  const result = renderStatus(drill.result)
  return html`${drill.execution ? link(`#/executions/${drill.execution}`, result) : result}
    <div><small>${formatObjectives(drill) || 'RTO and RPO not measured'}, ${formatAge(drill.time)} ago</small></div>`
}

const renderFailoverOutcomes = ({ scenarios }) =>
  scenarios &&
  Object.entries({ Host: scenarios.host, 'Host and BMC': scenarios.host_and_bmc, Site: scenarios.site }).map(
    ([failure, outcome]) => html`<div class="nowrap"><small>${failure}: ${outcome}</small></div>`,
  )

export function Clusters({ params }) {
  const offset = offsetOf(params)
  const filter = { q: params.get('q'), status: params.get('status') }
  const { overview } = useLive({ overview: withQuery('/v1/overview', { ...filter, offset, limit: pageSize }) })
  const empty =
    filter.q || filter.status
      ? 'Nothing matches the filter.'
      : html`No clusters are configured. See the ${link('#/setup', 'setup checklist')}.`
  return html`
    <${Title} text="Clusters" />
    <section>
      <div class="heading"><h2>Clusters, least healthy first</h2></div>
      <${Filters}>
        <${SearchField} params=${params} />
        <${FilterSelect} params=${params} name="status" label="Status" values=${healthStatuses} />
      <//>
      <${Loaded} response=${overview}>${body => html`
        <${Table} rows=${body.services} id=${c => c.name} empty=${empty} columns=${{
          Cluster: c => html`${clusterLink(c.name)} <small>${c.tier}</small>`,
          Status: c => renderStatus(c.status),
          Reason: c => html`<${Reason} text=${c.reason} />`,
          Primary: c => c.primary,
          'Failover forecast': renderFailoverOutcomes,
          Objectives: formatObjectives,
          'Last drill': renderLastDrill,
        }} />
        <${Pager} offset=${offset} pageSize=${pageSize} total=${body.total} />`}<//>
      <${Command}>witnessctl cluster list<//>
    </section>`
}
