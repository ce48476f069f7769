// This module has two screens. Hardware shows the health of all hosts and the contracts that are due.
// HostHardware lists the power supplies, volumes and drives of one host.

import { componentLink, renderFacts, Section, Title } from '../components/layout.js'
import { renderStatus, Status, worstFirst } from '../components/status.js'
import { Shortened, Table } from '../components/table.js'
import { url } from '../core/api.js'
import { commandLine, formatCount, formatMoney, formatTime } from '../core/format.js'
import { html, joinFirst, link } from '../core/html.js'
import { useLive, usePolled } from '../core/live.js'
import { hasPermission } from '../core/store.js'

const renderArea = area =>
  html`<div>Health: ${renderStatus(area.health)}</div><div>Redundancy: ${renderStatus(area.redundancy)}</div><small>${area.reason}</small>`

const statusesOfHost = ({ power, storage }) => [power, storage].flatMap(area => [area.health, area.redundancy])

export function Hardware() {
  const { contracts } = useLive({ contracts: hasPermission('read') && '/v1/contracts' })
  const { health } = usePolled({ health: '/v1/hardware-health' })
  return html`
    <${Title} text="Hardware" />
    <${Section} title="Power supplies and storage" response=${health} command="witnessctl hardware health">${({
      interval,
      hosts,
    }) =>
      !interval
        ? html`<p>${renderStatus('unknown')} Hardware monitoring is off. To turn it on, see docs/guides/hardware.md.</p>`
        : html`<${Shortened} rows=${worstFirst(hosts, statusesOfHost)} limit=${25}>${rows => html`
        <${Table} rows=${rows} id=${h => h.host} empty="There are no hosts that you may view." columns=${{
          Host: h => html`${link(url`#/hardware/${h.host}`, h.host)} <small>${h.model}</small>`,
          Power: h => renderArea(h.power),
          Storage: h => renderArea(h.storage),
          'Last BMC query': h => formatTime(h.read_at) || 'none',
        }} />`}<//>`}<//>
    ${
      hasPermission('read') &&
      html`<${Section} title="Warranties, licenses and support" response=${contracts} command="witnessctl hardware lifecycle">${renderContracts}<//>`
    }`
}

const contractTones = { active: 'good', expiring: 'warn', expired: 'bad' }

function renderContracts({ contracts, due }) {
  if (!contracts.length) return html`<p>No contracts are configured.</p>`
  const costs = due.costs.map(c => formatMoney(c.amount, c.currency))
  if (due.without_cost) costs.push(`unknown for ${formatCount(due.without_cost, 'contract')}`)
  return html`
    ${renderFacts({ 'Due for renewal': formatCount(due.count, 'contract'), 'Cost of these renewals': costs.join(', ') })}
    <${Shortened} rows=${contracts}>${rows =>
      html`<${Table} rows=${rows} id=${c => c.name} columns=${{
        Contract: c => html`${c.name} <small>${[c.kind, c.vendor, c.reference].filter(Boolean).join(', ')}</small>`,
        Status: c => html`<${Status} status=${c.status} tone=${contractTones[c.status]} />`,
        'Last valid day': c =>
          html`${c.ends} <small>${c.days_left >= 0 && `${formatCount(c.days_left, 'day')} left`}</small>`,
        Cost: c => formatMoney(c.cost, c.currency),
        Covers: c => joinFirst(c.covers, componentLink),
      }} />`}<//>`
}

export function HostHardware({ names: [name] }) {
  useLive({})
  const { one: response } = usePolled({ one: url`/v1/hosts/${name}/hardware` })
  const renderParts = (title, area) =>
    html`<${Section} title=${title} response=${response}>${({ hardware }) => html`
    ${renderArea(hardware[area])}
    <${Table} rows=${hardware[area].parts} columns=${{
      Part: p => html`${p.name} <small>${p.kind}</small>`,
      Health: p => renderStatus(p.health),
      Details: p => p.details,
    }} />`}<//>`
  return html`
    <${Title} text="Hardware of ${name}" />
    <${Section} title="BMC" response=${response} command=${commandLine('hardware', 'health', name)}>${({
      hardware: h,
    }) =>
      renderFacts({
        Model: h.model ?? 'unknown',
        'Fence device': h.device,
        'Last BMC query': h.read_at ? `${formatTime(h.read_at)} by ${h.witness}` : 'none',
      })}<//>
    <div class="pair">${renderParts('Power supplies', 'power')}${renderParts('Storage', 'storage')}</div>`
}
