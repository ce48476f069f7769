// This module has the sections about the data of a cluster: drift between its members, logical
// replication slots, backups, and the replication volume between sites.

import { clusterLink, renderFacts, Section } from '../components/layout.js'
import { renderStatus, Status } from '../components/status.js'
import { Shortened, Table } from '../components/table.js'
import { url } from '../core/api.js'
import { commandLine, formatAmount, formatCount, formatMoney, formatTime } from '../core/format.js'
import { html, joinFirst } from '../core/html.js'
import { bodyOf, usePolled } from '../core/live.js'

export function ClusterData({ name, kind }) {
  const path = url`/v1/clusters/${name}`
  const { drift, slots, backups, traffic } = usePolled({
    drift: `${path}/drift`,
    slots: `${path}/slots`,
    backups: `${path}/backups`,
    traffic: '/v1/replication-traffic',
  })
  // Other kinds of clusters run PostgreSQL only if an agent has reported that.
  const runsPostgreSQL = kind === 'patroni' || bodyOf(slots)?.primary || bodyOf(drift)?.sources.includes('postgresql')
  return html`
    <${Section} title="Drift between members" response=${drift} command=${commandLine('cluster', 'drift', name)}>${renderDrift}<//>
    <div class="pair">
      ${runsPostgreSQL && html`<${Section} title="Logical replication slots" response=${slots} command=${commandLine('cluster', 'slots', name)}>${renderSlots}<//>`}
      <${Section} title="Backups" response=${backups} command=${commandLine('cluster', 'backups', name)}>${renderBackups}<//>
    </div>
    <${Traffic} response=${traffic} cluster=${name} />`
}

const unknownNote = text => html`<p>${renderStatus('unknown')} ${text}</p>`

function renderDrift({ status, sources, differences, expected, unknown }) {
  if (status === 'disabled')
    return unknownNote(
      'The members are not checked for configuration drift. To turn the check on, see docs/guides/drift.md.',
    )
  const summaries = {
    drifted: `The members have ${formatCount(differences.length, 'unexpected difference')}.`,
    'in-sync': 'The members have no unexpected differences.',
    unknown: 'It is unknown whether the members differ.',
  }
  return html`
    <p>${renderStatus(status)} ${summaries[status]} <small>${sources.length > 0 && `Compared: ${sources.join(', ')}`}</small></p>
    ${renderDifferences(differences)}
    ${unknown.map(unknownNote)}
    ${expected.length > 0 && html`<details><summary>${formatCount(expected.length, 'expected difference')}</summary>${renderDifferences(expected)}</details>`}`
}

// renderValues shows the value of an item on each member. Of a value with several lines, such as an
// nftables chain, it omits the lines that all members have, unless only their order differs.
function renderValues(values) {
  const differingLines = values.map(({ lines }) => lines.filter(line => values.some(v => !v.lines.includes(line))))
  const hasDifferingLines = differingLines.flat().length > 0
  return values.map(({ member, lines }, i) => {
    const shown = hasDifferingLines ? differingLines[i] : lines
    const text = !lines.length ? '(does not exist)' : !shown.length ? '(no other lines)' : shown.join('\n') || '(empty)'
    return html`<div>${member}: <code class="lines">${text}</code></div>`
  })
}

const renderDifferences = differences =>
  html`<${Shortened} rows=${differences} limit=${20}>${rows =>
    html`<${Table} rows=${rows} id=${d => d.item} columns=${{
      Item: d => d.item,
      Values: d => renderValues(d.values),
      Reason: d => d.reason,
    }} />`}<//>`

const renderSlots = ({ unknown, slots }) =>
  unknown
    ? unknownNote(unknown)
    : html`<${Table} rows=${slots} id=${s => s.name} empty="The primary has no logical replication slots." columns=${{
        Slot: s => html`${s.name} <small>${s.database}, ${s.active ? 'active' : 'inactive'}</small>`,
        'Survives a failover': s =>
          html`<${Status} status=${s.survives} tone=${s.survives === 'no' ? 'bad' : undefined} /> ${s.reason}`,
        Remedy: s => s.remedy,
      }} />`

const retentionTones = { met: 'good', short: 'warn', 'expires-early': 'warn' }

const renderBackups = ({ backups: b }) => html`
  ${renderFacts({
    'Newest backup': formatTime(b.newest_at) || 'unknown',
    'Oldest restorable backup': formatTime(b.oldest_at) || 'unknown',
    'Last restore drill': formatTime(b.restore_tested_at) || 'none recorded',
  })}
  <p>Retention: <${Status} status=${b.retention} tone=${retentionTones[b.retention] ?? 'idle'} /> ${b.retention_reason}</p>`

// Traffic renders the replication volume between sites. It shows the totals unless a cluster is
// given. If a site is given, it shows only the traffic from and to that site.
export const Traffic = ({ response, cluster, site }) =>
  html`<${Section} title="Replication volume between sites" response=${response} command="witnessctl cluster traffic">${body => {
    const links = body.links.filter(l => !site || l.from === site || l.to === site)
    const rows = !cluster
      ? links
      : links.flatMap(({ from, to, currency, clusters }) =>
          clusters.filter(c => c.cluster === cluster).map(c => ({ from, to, currency, ...c })),
        )
    const unmeasured = body.unmeasured.filter(u => !cluster || u.cluster === cluster)
    return html`
      <${Table} rows=${rows} empty=${!unmeasured.length && 'No replication between sites has been measured.'} columns=${{
        Sites: l => `${l.from} → ${l.to}`,
        Volume: l => formatAmount(l.bytes, 'bytes'),
        Since: l => formatTime(l.since),
        'Egress cost': l => (l.currency ? formatMoney(l.cost, l.currency) : 'no price is configured'),
        'Projected for 30 days': l => l.currency && formatMoney(l.monthly_cost, l.currency),
      }} />
      ${
        unmeasured.length > 0 &&
        unknownNote(
          cluster
            ? unmeasured[0].reason
            : html`Traffic measurements are missing or incomplete for these clusters: ${joinFirst(unmeasured, u => clusterLink(u.cluster))}`,
        )
      }`
  }}<//>`
