// This module has the lists of hosts and of fence devices.

import { clusterLink, Section, Title } from '../components/layout.js'
import { describeEvidence } from '../components/progress.js'
import { renderStatus, Status, worstFirst } from '../components/status.js'
import { FilteredList, Table } from '../components/table.js'
import { withQuery } from '../core/api.js'
import { formatCount, formatDuration } from '../core/format.js'
import { html, joinFirst, link } from '../core/html.js'
import { useLive, usePolled } from '../core/live.js'
import { store } from '../core/store.js'

// useHosts polls instead of streaming, because the response has megabytes with thousands of hosts.
function useHosts() {
  useLive({})
  return usePolled({ hosts: '/v1/fences' }, 5).hosts
}

const fenceableLabels = { yes: 'ready', no: 'unavailable', unknown: 'unknown' }
const fenceableTones = { yes: 'good', no: 'warn', unknown: 'idle' }

const renderWarnings = warnings =>
  warnings.length > 0 &&
  html`<details class="more"><summary>${formatCount(warnings.length, 'warning')}</summary>${warnings.map(text => html`<p>${text}</p>`)}</details>`

export function Hosts({ params }) {
  return html`
    <${Title} text="Hosts" />
    <${Section} title="Hosts, least healthy first" response=${useHosts()} command="witnessctl fence status">${({
      hosts,
    }) => html`
      <${FilteredList} params=${params} rows=${worstFirst(hosts, h => [h.status])} empty="There are no hosts that you may view."
        searchText=${h => [h.name, h.cluster, h.member, h.addresses, h.hypervisor]}
        filters=${{ Status: h => h.status, Site: h => h.site, Fencing: h => fenceableLabels[h.fenceable] }}>${rows => html`
        <${Table} rows=${rows} id=${h => h.name} columns=${{
          Host: h => html`${h.name}<div><small>${h.addresses?.join(', ')}</small></div>`,
          Status: h =>
            html`${renderStatus(h.status)} ${h.fenced && html`<div><small>for ${formatDuration(Math.round(h.fenced_for ?? 0))} (${describeEvidence(h.grade)})</small></div>`}`,
          Site: h => h.site,
          Hypervisor: h => h.hypervisor,
          Cluster: h => h.cluster && html`${clusterLink(h.cluster)} <small>as ${h.member}</small>`,
          Fencing: h =>
            html`<${Status} tone=${fenceableTones[h.fenceable]}>${fenceableLabels[h.fenceable]}<//>${renderWarnings(h.warnings)}`,
          'Fence devices': h => joinFirst(h.devices, d => link(withQuery('#/devices', { q: d.device }), d.device)),
          Simulation: h =>
            link(withQuery('#/topology', { q: h.cluster, lose: `host:${h.name}` }), `What if ${h.name} fails?`),
        }} />`}<//>`}<//>`
}

// describeDevice returns the row for one fence device of a host. The check of a witness that is down
// is outdated, and does not count.
function describeDevice(host, device) {
  const isCurrent = check => store.witnesses.some(w => w.name === check.witness && w.alive)
  const checks = host.paths?.filter(check => check.device === device.device && isCurrent(check)) ?? []
  const trust = host.trust?.find(t => t.device === device.device)
  const readyAt = checks.filter(check => check.ready).map(check => check.witness)
  const errors = checks.filter(check => !check.ready).map(check => `${check.witness}: ${check.detail}`)
  let status = 'unknown'
  if (trust?.distrust_reason) status = 'wrong'
  else if (device.driver === 'manual') status = 'manual'
  else if (readyAt.length) status = trust?.tested ? 'tested' : 'untested'
  else if (errors.length) status = 'failed'
  return { ...device, host, status, readyAt, errors: [trust?.distrust_reason ?? [], errors].flat() }
}

export function Devices({ params }) {
  const listDevices = hosts => hosts.flatMap(host => host.devices.map(device => describeDevice(host, device)))
  return html`
    <${Title} text="Fence devices" />
    <${Section} title="Devices, least healthy first" response=${useHosts()} command="witnessctl fence status">${({
      hosts,
    }) => html`
      <${FilteredList} params=${params} rows=${worstFirst(listDevices(hosts), d => [d.status])}
        empty="There are no fence devices that you may view. To add one, see docs/guides/fence-devices.md."
        searchText=${d => [d.device, d.host.name, d.host.cluster]}
        filters=${{ Status: d => d.status, Driver: d => d.driver, Site: d => d.host.site }}>${rows => html`
        <${Table} rows=${rows} id=${d => `${d.host.name} ${d.level} ${d.device}`} columns=${{
          Device: d => html`${d.device} <small>${d.driver}</small>`,
          Status: d =>
            html`${renderStatus(d.status)}${
              d.errors.length > 0 &&
              html`<details class="more"><summary>Errors</summary>${d.errors.map(text => html`<p>${text}</p>`)}</details>`
            }`,
          Host: d => link(withQuery('#/hosts', { q: d.host.name }), d.host.name),
          Site: d => d.host.site,
          'Fencing level': d => `${d.level}`,
          'Reachable from': d => d.readyAt.join(', ') || 'no witness',
        }} />
        <p class="muted">A device counts as tested after it has powered off its host in a planned test.</p>`}<//>`}<//>`
}
