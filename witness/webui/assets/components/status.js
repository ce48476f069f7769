// This module has the icons, and the colors and labels of all statuses.

import { html } from '../core/html.js'

const circle = 'M8 1.5a6.5 6.5 0 1 0 .01 0'

// icons maps each name to an SVG path in a square of 16 by 16 units.
const icons = {
  good: `${circle}M5 8.2l2.2 2.2L11 6`,
  warn: 'M8 1.8 15 14H1zM8 6.5v3M8 11.8v.01',
  bad: 'M5.3 1.5h5.4l3.8 3.8v5.4l-3.8 3.8H5.3l-3.8-3.8V5.3zM5.7 5.7l4.6 4.6m0-4.6-4.6 4.6',
  busy: 'M13.5 8A5.5 5.5 0 1 1 11.6 3.8M12.2 1v3.2H9',
  idle: circle,
  overview: 'M2 2h5v6H2zM9 2h5v3H9zM9 7h5v7H9zM2 10h5v4H2z',
  topology: 'M6 1.5h4v3.5H6zM1.5 11h4v3.5h-4zM10.5 11h4v3.5h-4zM8 5v3M3.5 11V8h9v3',
  service: 'M8 1.5 14.5 5 8 8.5 1.5 5zM1.5 8 8 11.5 14.5 8M1.5 11 8 14.5l6.5-3.5',
  database: 'M2.5 3.7c0-3 11-3 11 0s-11 3-11 0v8.6c0 3 11 3 11 0V3.7M2.5 8c0 3 11 3 11 0',
  host: 'M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.75v.01M4.5 11.25v.01',
  alert: 'M3 12h10l-1.2-2V6.3a3.8 3.8 0 0 0-7.6 0V10zM6.8 14.3h2.4',
  witness: 'M1 8s2.5-4.8 7-4.8S15 8 15 8s-2.5 4.8-7 4.8S1 8 1 8M8 6a2 2 0 1 0 .01 0',
  site: 'M8 14.5S3 10 3 6.5a5 5 0 0 1 10 0c0 3.5-5 8-5 8M8 4.8a1.7 1.7 0 1 0 .01 0',
  power: 'M8 1.5v6M4.5 3.8a5.7 5.7 0 1 0 7 0',
  shield: 'M8 1.5 13.5 3.5v4c0 3.5-2.5 5.8-5.5 7-3-1.2-5.5-3.5-5.5-7v-4z',
  branch: 'M8 14.5V9L3 4M8 9l5-5M2.5 7V3.5H6M13.5 7V3.5H10',
  target: `${circle}M8 5a3 3 0 1 0 .01 0M8 8v.01`,
  clock: `${circle}M8 4.5V8l2.5 1.5`,
  bolt: 'M9 1.5 3 9h4.5L7 14.5 13 7H8.5z',
  chip: 'M4 4h8v8H4zM6.5 1.5V4M9.5 1.5V4M6.5 12v2.5M9.5 12v2.5M1.5 6.5H4M1.5 9.5H4M12 6.5h2.5M12 9.5h2.5',
  route: 'M1.5 5h12L11 2.5M14.5 11h-12L5 13.5',
  globe: `${circle}M1.5 8h13M8 1.5c-4 4-4 9 0 13 4-4 4-9 0-13`,
  document: 'M3 1.5h7l3 3v10H3zM5.5 7.5h5M5.5 10.5h5',
  edit: 'M2 14l.7-3.5 8.5-8.5L14 4.8l-8.5 8.5z',
  user: 'M8 2a2.8 2.8 0 1 0 .01 0M2.5 14.5c0-6 11-6 11 0',
  menu: 'M2 4h12M2 8h12M2 12h12',
}

// Icon renders a decorative icon. It must always appear next to text.
export const Icon = ({ name }) =>
  html`<svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${icons[name]} /></svg>`

// A tone is a class of statuses with one color and one icon, so that color alone never carries
// information. A status that is not listed has the tone "idle".
const statusesByTone = {
  good: `protected automatic completed done passed tested met yes up ready alive resolved signed ok redundant
    in-sync current applied reviewed unaffected`,
  warn: `partial manual assumed untested not-measured unprotected unfenced suspect warning warn passive storage wait
    waiting paused overridden aborted rolled-back ineligible disabled degraded not-redundant drifted
    expiring overdue unsigned changed unreviewed pauses fails-over approval`,
  bad: `failover down critical alert failed stopped blocked refused wrong unreachable none fenced lost stops
    already-down missed fence-lost`,
  busy: 'switchover running undoing',
}
const tones = new Map(
  Object.entries(statusesByTone).flatMap(([tone, statuses]) => statuses.split(/\s+/).map(status => [status, tone])),
)
export const toneOf = status => tones.get(status) ?? 'idle'

// healthStatuses lists the health statuses of a cluster, worst first.
export const healthStatuses = 'down failover suspect switchover unprotected unfenced partial protected'.split(' ')

// Status renders a status with the icon and the color of its tone. Children replace the status text.
export const Status = ({ status, tone = toneOf(status), children }) =>
  html`<span class="status ${tone}"><${Icon} name=${tone} />${children ?? status}</span>`

export const renderStatus = status => html`<${Status} status=${status} />`

const tonesWorstFirst = ['bad', 'warn', 'busy', 'idle', 'good']
const rankOf = statuses => Math.min(...statuses.map(status => tonesWorstFirst.indexOf(toneOf(status))))

// worstTone returns the worst tone of some statuses. An unknown status is worse than a good one.
export const worstTone = statuses => tonesWorstFirst[rankOf(statuses)] ?? 'idle'

// worstFirst returns the rows sorted by the worst tone of the statuses that statusesOf returns.
export const worstFirst = (rows, statusesOf) =>
  rows
    .map(row => [rankOf(statusesOf(row)), row])
    .sort(([a], [b]) => a - b)
    .map(([, row]) => row)

// objectivesResult combines the availability, RTO and RPO results of a service for one month. The
// objectives are met only if at least one was measured, and none is missed or unknown.
export function objectivesResult(level) {
  const results = [level.availability_result, level.rto_result, level.rpo_result]
  return ['missed', 'unknown', 'met', 'not-tested'].find(result => results.includes(result)) ?? 'no-objective'
}
