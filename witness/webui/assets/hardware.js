// This module has two screens. Hardware shows the health of all hosts and the contracts that are due.
// HostHardware lists the power supplies, volumes and drives of one host.
import {
  componentLink,
  count,
  facts,
  html,
  joinedFirst,
  link,
  Mark,
  mark,
  moment,
  money,
  Section,
  shell,
  Shortened,
  Table,
  Title,
  worstFirst,
} from './parts.js'
import { may, url, useLive, usePolled } from './witness.js'

const renderArea = area =>
  html`<div>Health: ${mark(area.health)}</div><div>Redundancy: ${mark(area.redundancy)}</div><small>${area.reason}</small>`

const statusesOfHost = ({ power, storage }) => [power, storage].flatMap(area => [area.health, area.redundancy])

export function Hardware() {
  const { contracts } = useLive({ contracts: may('read') && '/v1/contracts' })
  const { health } = usePolled({ health: '/v1/hardware-health' })
  return html`
    <${Title} text="Hardware" />
    <${Section} title="Power supplies and storage" of=${health} command="witnessctl hardware health">${({ interval, hosts }) =>
      !interval
        ? html`<p>${mark('unknown')} Hardware monitoring is off. To turn it on, see docs/guides/hardware.md.</p>`
        : html`<${Shortened} rows=${worstFirst(hosts, statusesOfHost)} limit=${25}>${rows => html`
        <${Table} rows=${rows} id=${h => h.host} empty="There are no hosts that you may view." columns=${{
          Host: h => html`${link(url`#/hardware/${h.host}`, h.host)} <small>${h.model}</small>`,
          Power: h => renderArea(h.power),
          Storage: h => renderArea(h.storage),
          'Last attempt to read': h => moment(h.read_at) || 'none',
        }} />`}<//>`}<//>
    ${
      may('read') &&
      html`<${Section} title="Warranties, licenses and support" of=${contracts} command="witnessctl hardware lifecycle">${renderContracts}<//>`
    }`
}

const contractTones = { active: 'good', expiring: 'warn', expired: 'bad' }

function renderContracts({ contracts, due }) {
  if (!contracts.length) return html`<p>No contracts are configured.</p>`
  const costs = due.costs.map(c => money(c.amount, c.currency))
  if (due.without_cost) costs.push(`unknown for ${count(due.without_cost, 'contract')}`)
  return html`
    ${facts({ 'Due for renewal': count(due.count, 'contract'), 'Cost of these renewals': costs.join(', ') })}
    <${Shortened} rows=${contracts}>${rows => html`<${Table} rows=${rows} id=${c => c.name} columns=${{
      Contract: c => html`${c.name} <small>${[c.kind, c.vendor, c.reference].filter(Boolean).join(', ')}</small>`,
      Status: c => html`<${Mark} word=${c.status} tone=${contractTones[c.status]} />`,
      'Last valid day': c => html`${c.ends} <small>${c.days_left >= 0 && `${count(c.days_left, 'day')} left`}</small>`,
      Cost: c => money(c.cost, c.currency),
      Covers: c => joinedFirst(c.covers, componentLink),
    }} />`}<//>`
}

export function HostHardware({ names: [name] }) {
  useLive({})
  const { one: response } = usePolled({ one: url`/v1/hosts/${name}/hardware` })
  const renderParts = (title, area) => html`<${Section} title=${title} of=${response}>${({ hardware }) => html`
    ${renderArea(hardware[area])}
    <${Table} rows=${hardware[area].parts} columns=${{
      Part: p => html`${p.name} <small>${p.kind}</small>`,
      Health: p => mark(p.health),
      Details: p => p.details,
    }} />`}<//>`
  return html`
    <${Title} text="Hardware of ${name}" />
    <${Section} title="BMC" of=${response} command=${shell('hardware', 'health', name)}>${({ hardware: h }) =>
      facts({
        Model: h.model ?? 'unknown',
        'Fence device': h.device,
        'Last attempt to read': h.read_at ? `${moment(h.read_at)} by ${h.witness}` : 'none',
      })}<//>
    <div class="pair">${renderParts('Power supplies', 'power')}${renderParts('Storage', 'storage')}</div>`
}
