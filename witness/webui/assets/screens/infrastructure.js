// This module has the screen that shows shared power feeds and networks, and the single points of
// failure.

import { clusterLink, Section, Title } from '../components/layout.js'
import { Table } from '../components/table.js'
import { withQuery } from '../core/api.js'
import { commandLine } from '../core/format.js'
import { html, joinWithCommas, link } from '../core/html.js'
import { bodyOf, useLive, usePolled } from '../core/live.js'
import { h } from '../lib/preact.js'
import { scenarioColumns } from './cluster.js'
import { Traffic } from './cluster-data.js'

// The witness computes the layout of the diagram, so that reports show the same diagram.
// Only SVG shapes and links within the web UI are accepted from the response.
const allowedTags = new Set('svg g a rect circle path text title'.split(' '))
const hasNoExternalLink = attrs => (attrs?.href ?? '#')[0] === '#'
const renderShape = ({ tag, attrs, text, children }) =>
  allowedTags.has(tag) && hasNoExternalLink(attrs) && h(tag, attrs, text, children?.map(renderShape))

export function Infrastructure({ params }) {
  const cluster = params.get('cluster')
  const site = params.get('site')
  const { map: topology } = useLive({ map: withQuery('/v1/topology', { cluster, site }) })
  const { traffic } = usePolled({ traffic: '/v1/replication-traffic' })
  return html`
    <${Title} text=${cluster || site ? `Power and network of ${cluster || site}` : 'Power and network'}>
      ${(cluster || site) && link('#/infrastructure', 'Show all')}${bodyOf(topology)
        ?.sites.filter(s => s !== site)
        .map(s => link(withQuery('#/infrastructure', { site: s }), s))}
    <//>
    <${Section} title="Sites, hosts, power and networks" response=${topology} command=${commandLine('topology', cluster && ['--cluster', cluster], site && ['--site', site])}>${({
      text,
      drawing,
    }) =>
      html`<p class="phone"><small>Scroll right to see the whole diagram.</small></p><div class="drawing" tabindex="0" role="group" aria-label=${text}>${renderShape(drawing)}</div>`}<//>
    <${Section} title="Failure scenarios" response=${topology}>${({ forecasts }) => html`
      <${Table} rows=${forecasts.flatMap(f => f.scenarios.map(s => ({ ...s, cluster: f.cluster })))} empty="Failure scenarios cannot be predicted, because none of the clusters shown here is running."
        columns=${{ Cluster: s => clusterLink(s.cluster), ...scenarioColumns }} />`}<//>
    <${Section} title="Single points of failure" response=${topology}>${({
      single_points,
      single_points_total: total,
    }) => html`
      ${
        total > single_points.length &&
        html`<p>Showing the ${single_points.length} most severe of ${total}. Select a site or a cluster to narrow the list.</p>`
      }
      <${Table} rows=${single_points} empty="No single point of failure was found among the configured sites, hosts and devices." columns=${{
        Component: p => `${p.kind} ${p.name}`,
        Impact: p => p.text,
        Clusters: p =>
          p.clusters.length &&
          joinWithCommas(
            p.clusters
              .slice(0, 12)
              .map(clusterLink)
              .concat(p.clusters.length > 12 ? '…' : []),
          ),
      }} />`}<//>
    <${Traffic} response=${traffic} cluster=${cluster} site=${site} />`
}
