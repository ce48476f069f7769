// This module has two screens. Cluster shows the status, the failover forecast and the failover
// mechanisms of one cluster. Drawing shows the topology that the clusters depend on.
import { h } from './lib/preact.js'
import {
  amount,
  clusterLink,
  facts,
  html,
  joined,
  link,
  Mark,
  mark,
  moment,
  remedies,
  rules,
  Section,
  shell,
  span,
  Table,
  Title,
  toneOf,
} from './parts.js'
import { ClusterData, Traffic } from './data.js'
import { startPlan } from './plan.js'
import { ClusterRouting } from './routing.js'
import { runs } from './timeline.js'
import { can, got, query, url, useLive, usePolled } from './witness.js'

export function Cluster({ names: [name] }) {
  const clusterPath = url`/v1/clusters/${name}`
  const { overview, explain, lag, history } = useLive({
    overview: clusterPath + '/overview',
    explain: clusterPath + '/explain',
    lag: clusterPath + '/lag',
    history: clusterPath + '/history',
  })
  const { cluster, lease, forecast, paths, names } = got(overview) ?? {}
  const standbys = cluster?.members.filter(m => m.role != 'primary' && m.ready).map(m => m.name)
  return html`
    <${Title} text=${name} word=${cluster?.health.status}>${link(query('#/topology', { cluster: name }), 'Topology')}<//>
    <div class="pair">
      <${Section} title="Status" of=${overview} tone=${cluster && toneOf(cluster.health.status)} command=${shell('cluster', 'explain', name)}>${() => html`
        <p class="lead">${cluster.health.reason}</p>
        ${
          cluster.run &&
          html`<p>${mark(cluster.run.state)} ${link(
            url`#/clusters/${name}/runs/${cluster.run.id}`,
            `Timeline of this ${cluster.run.kind}`,
          )}</p>`
        }
        ${remedies(got(explain)?.next_steps ?? cluster.health.next_steps)}
        ${facts({
          Primary: cluster.primary
            ? cluster.primary + (cluster.primary_for ? ` (for ${span(Math.round(cluster.primary_for))})` : '')
            : 'none',
          'Epoch (promotion number)': `${cluster.epoch}`,
          Kind: cluster.kind,
          Lease: cluster.pending_fence
            ? 'expired or revoked'
            : lease &&
              'TTL ' + span(lease.ttl) + (lease.seconds_left ? `, ${span(Math.round(lease.seconds_left))} left` : ''),
          'Maintenance mode':
            cluster.maintenance && `started by ${cluster.maintenance.by}: ${cluster.maintenance.reason}`,
          'Failsafe mode':
            cluster.failsafe &&
            `${cluster.failsafe.available ? 'available' : 'unavailable'}: ${cluster.failsafe.reason}`,
        })}
        <details><summary>Safety rules checked</summary><p>${got(explain)?.summary}</p>${rules(got(explain)?.findings)}</details>`}<//>
      <${Section} title="Failover forecast" of=${overview} command=${shell('cluster', 'show', name)}>${() => html`
        <p class="lead">${forecast.summary}</p>
        ${
          forecast.findings.length > 0 &&
          html`<details><summary>Rules for this forecast</summary>${rules(forecast.findings)}</details>`
        }
        <div class="row">${startPlan(
          can('switchover', name) && cluster.primary && !cluster.run,
          'Switch over',
          `Switch over ${name}`,
          url`/v1/plans/${name}/executions`,
          ['switchover', name],
          standbys,
        )}</div>`}<//>
    </div>
    ${
      cluster &&
      html`
      <${Section} title="Failure scenarios" of=${overview} command=${shell('cluster', 'show', name)}>${() => html`
        <${Table} rows=${forecast.scenarios} id=${s => s.id} columns=${scenarioColumns} />
        <p><small>The Evidence column shows how the witnesses would know that the old primary has stopped.</small></p>
        ${forecast.warnings?.map(text => html`<p>${mark('warning')} ${text}</p>`)}
        ${forecast.scenarios
          .filter(s => s.next_steps.length || s.outcome != 'automatic')
          .map(
            s => html`
          <details key=${s.id}><summary>${failureName(s)}: cause and next steps</summary><p>${s.summary}</p>${remedies(s.next_steps)}</details>`,
          )}`}<//>
      <div class="pair">
        <${Section} title="Members" of=${overview}>${() => html`<${Table} rows=${cluster.members} id=${m => m.name} columns=${{
          Member: m => html`${m.name} <small>${m.host && 'on ' + m.host}</small>`,
          Role: m => m.role,
          State: m =>
            html`${mark(m.fenced ? 'fenced' : m.ready ? 'ready' : 'ineligible')} ${m.ineligible_reason || m.state}`,
          Lag: m => m.role == 'replica' && m.lag != null && amount(m.lag, got(lag)?.unit ?? ''),
        }} />
          ${cluster.members.flatMap(m =>
            (m.warnings ?? []).map(text => html`<p>${mark('warning')} ${m.name}: ${text}</p>`),
          )}`}<//>
        <${Section} title="Replication lag" of=${lag} command=${shell('cluster', 'lag', name)}>${renderLagCharts}<//>
      </div>
      <div class="pair">
        <${Section} title="Fence devices" of=${overview} command=${shell('fence', 'test', cluster.primary_host || 'HOST')}>${() => html`
          <${Table} rows=${paths} empty="No hosts are configured." columns=${{
            Host: p => p.host,
            Device: p => p.device && html`${p.device} <small>${p.driver}</small>`,
            State: p => html`${mark(p.status)} ${p.text}`,
          }} />
          ${
            paths.some(p => p.status == 'untested') &&
            html`<p><small>To test the fence devices, run <code>witnessctl cluster test-fencing CLUSTER</code> in a
              maintenance window. For Pacemaker, use <code>witnessctl fence reboot HOST</code>.</small></p>`
          }`}<//>
        <${Section} title="DNS records" of=${overview} command=${
          names[0] && shell('dns', 'trace', names[0].name)
        }>${() => html`
          <${Table} rows=${names} empty="This cluster has no records in a zone that the witnesses serve." columns=${{
            Name: n => html`<code>${n.name}</code>`,
            Value: n => `${n.type} ${n.values.join(', ') || '(empty)'}`,
            TTL: n => span(n.ttl),
          }} />`}<//>
      </div>
      ${got(overview).service_addresses && html`<${ClusterRouting} name=${name} />`}
      <${ClusterData} name=${name} kind=${cluster.kind} />`
    }
    <${Section} title="Failovers and switchovers" of=${history} command=${shell('cluster', 'history', name)}>${({
      runs: pastRuns,
    }) =>
      runs(pastRuns.map(r => ({ ...r, cluster: name, time: r.phases?.[0]?.time, outcome: r.state })).reverse())}<//>`
}

const failureName = s => ({ host: 'Host', 'host-and-bmc': 'Host and BMC', site: `Site ${s.site ?? ''}`.trim() })[s.id]

// An assumption or an untested device is always labeled, and never gets the success icon.
const scenarioColumns = {
  Failure: failureName,
  Failover: s => (s.assumption || s.untested ? html`<${Mark} word="automatic" tone="warn" />` : mark(s.outcome)),
  Evidence: s =>
    s.evidence && s.evidence + (s.assumption ? ' (an assumption)' : s.untested ? ' (untested device)' : ''),
  Time: s =>
    s.outcome == 'manual'
      ? 'until an operator acts'
      : s.seconds > 0 && `about ${span(Math.max(1, Math.round(s.seconds)))}`,
  'Data loss': s => s.loss_text,
}

// renderLagCharts draws one line chart for each replica, all with the same scale. A missing sample
// is drawn as a gap and not as zero.
function renderLagCharts({ series: replicas, unit, step }) {
  const series = replicas.map(r => ({ ...r, points: r.points.map(p => [Date.parse(p.time), p.lag]) }))
  const points = series.flatMap(s => s.points)
  const maxLag = Math.max(1, ...points.map(p => p[1]))
  const from = Math.min(...points.map(p => p[0]))
  const to = Math.max(...points.map(p => p[0]))
  if (!points.length) return html`<p>The lag is unknown, because no replica has reported its progress to this witness yet.</p>`
  const svgPath = samples =>
    samples
      .map(([ms, value], i) => {
        // The line continues if this sample is at most 1.5 steps after the previous sample.
        const continuesLine = i && ms - samples[i - 1][0] <= 1500 * step
        const x = ((100 * (ms - from)) / (to - from || 1)).toFixed(2)
        const y = (100 - (100 * value) / maxLag).toFixed(1)
        return `${continuesLine ? 'L' : 'M'}${x} ${y}h0`
      })
      .join('')
  return html`
    ${series
      .filter(s => s.points.length)
      .map(
        ({ member, points }) => html`
      <p class="spread"><b>${member}</b><small>latest ${amount(points.at(-1)[1], unit)}, peak ${amount(Math.max(...points.map(p => p[1])), unit)}</small></p>
      <svg class="chart" viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label="Lag of ${member} over ${span((to - from) / 1000)}"><path d=${svgPath(points)} /></svg>`,
      )}
    <p class="spread"><small>${moment(from)}</small><small>${moment(to)}</small></p>`
}

// The witness computes the layout of the topology diagram, so that reports show the same diagram.
// Only SVG shapes and links within the web UI are accepted from the response.
const allowedTags = new Set('svg g a rect circle path text title'.split(' '))
const hasNoExternalLink = attrs => (attrs?.href ?? '#')[0] == '#'
const renderShape = ({ tag, attrs, text, children }) =>
  allowedTags.has(tag) && hasNoExternalLink(attrs) && h(tag, attrs, text, children?.map(renderShape))

export function Drawing({ params }) {
  const cluster = params.get('cluster')
  const site = params.get('site')
  const { map: topology } = useLive({ map: query('/v1/topology', { cluster, site }) })
  const { traffic } = usePolled({ traffic: '/v1/replication-traffic' })
  return html`
    <${Title} text=${cluster || site ? `Topology of ${cluster || site}` : 'Topology'}>
      ${(cluster || site) && link('#/topology', 'Show all')}${got(topology)
        ?.sites.filter(s => s != site)
        .map(s => link(query('#/topology', { site: s }), s))}
    <//>
    <${Section} title="Sites, hosts, power and networks" of=${topology} command=${shell('topology', cluster && ['--cluster', cluster], site && ['--site', site])}>${({
      text,
      drawing,
    }) =>
      html`<p class="phone"><small>Scroll right to see the whole diagram.</small></p><div class="drawing" tabindex="0" role="group" aria-label=${text}>${renderShape(drawing)}</div>`}<//>
    <${Section} title="Failure scenarios" of=${topology}>${({ forecasts }) => html`
      <${Table} rows=${forecasts.flatMap(f => f.scenarios.map(s => ({ ...s, cluster: f.cluster })))} empty="Failure scenarios cannot be predicted, because none of the clusters shown here is running."
        columns=${{ Cluster: s => clusterLink(s.cluster), ...scenarioColumns }} />`}<//>
    <${Section} title="Single points of failure" of=${topology}>${({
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
          joined(
            p.clusters
              .slice(0, 12)
              .map(clusterLink)
              .concat(p.clusters.length > 12 ? '…' : []),
          ),
      }} />`}<//>
    <${Traffic} of=${traffic} cluster=${cluster} site=${site} />`
}
