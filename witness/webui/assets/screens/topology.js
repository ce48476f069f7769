// This module has the screen that draws all sites and clusters.

import { Diagram, SimulationSummary, useSimulation } from '../components/diagram.js'
import { Loaded, Title } from '../components/layout.js'
import { healthStatuses } from '../components/status.js'
import { FilterSelect, Filters, offsetOf, Pager, SearchField } from '../components/table.js'
import { withQuery } from '../core/api.js'
import { html } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'

const pageSize = 20

export function Topology({ params }) {
  const offset = offsetOf(params)
  const filter = Object.fromEntries(['q', 'site', 'status'].map(name => [name, params.get(name)]))
  const { map } = useLive({ map: withQuery('/v1/replication-map', { ...filter, offset, limit: pageSize }) })
  const simulation = useSimulation('/topology', params)
  const isFiltered = Object.values(filter).some(Boolean)
  return html`
    <${Title} text="Topology" />
    <section>
      <div class="heading"><h2>Sites, replication and client routing</h2></div>
      <${Filters}>
        <${SearchField} params=${params} />
        <${FilterSelect} params=${params} name="site" label="Site" values=${bodyOf(map)?.sites.map(site => site.name) ?? []} />
        <${FilterSelect} params=${params} name="status" label="Status" values=${healthStatuses} />
      <//>
      <${SimulationSummary} simulation=${simulation} />
      <${Loaded} response=${map}>${body => html`
        <${Diagram} map=${body} simulation=${simulation} />
        ${!body.total && html`<p role="status">${isFiltered ? 'Nothing matches the filter.' : 'No clusters are configured.'}</p>`}
        <${Pager} offset=${offset} pageSize=${pageSize} total=${body.total} />`}<//>
    </section>`
}
