// This module has the screen that shows the witnesses and the round-trip times between them.

import { Chart, periodEndingNow } from '../components/chart.js'
import { Choice, Reason, renderNextSteps, Section, Title } from '../components/layout.js'
import { renderStatus, toneOf } from '../components/status.js'
import { Table } from '../components/table.js'
import { withQuery } from '../core/api.js'
import { formatDuration, toUnixSeconds } from '../core/format.js'
import { html } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'
import { setParams } from '../core/router.js'
import { hasPermission, store } from '../core/store.js'

const ranges = { 900: '15 minutes', 3600: '1 hour', 86400: '24 hours' }

function roleOf(witness, leader) {
  if (witness.name === leader) return 'Raft leader'
  return witness.voter ? 'follower' : 'non-voter'
}

export function Witnesses({ params }) {
  const range = Object.hasOwn(ranges, params.get('range')) ? params.get('range') : '3600'
  const { overview, history } = useLive({
    overview: '/v1/overview?limit=1',
    history: hasPermission('read') && withQuery('/v1/round-trips', { range: range > 3600 ? '24h' : '1h' }),
  })
  const health = bodyOf(overview)?.witness_health
  const describeRoundTrips = (name, trips) =>
    trips
      .filter(trip => trip.from === name || trip.to === name)
      .map(trip => `${trip.from === name ? trip.to : trip.from}: ${formatDuration(trip.rtt)}`)
      .join(', ')
  return html`
    <${Title} text="Witnesses" status=${health?.status} />
    <${Section} title="Quorum" response=${overview} tone=${health && toneOf(health.status)} command="witnessctl witness list">${body => html`
      <div class="lead"><${Reason} text=${health.reason} /></div>
      ${renderNextSteps(health.next_steps)}
      <${Table} rows=${body.witnesses} id=${w => w.name} columns=${{
        Witness: w => w.name,
        State: w => html`${renderStatus(w.alive ? 'up' : 'unreachable')} ${w.impaired?.reason}`,
        Role: w => roleOf(w, body.leader),
        Site: w => w.site,
        Version: w => w.version,
        'Round-trip times': w => describeRoundTrips(w.name, body.round_trips),
      }} />`}<//>
    ${
      hasPermission('read') &&
      html`<${Section} title="Round-trip times from ${store.session.node}" response=${history}
        controls=${html`<${Choice} label="Time range" options=${ranges} value=${range} onChange=${value => setParams({ range: value })} />`}>${({
          series,
          step,
        }) =>
          html`<${Chart} label="Round-trip times" unit="seconds" ...${periodEndingNow(Number(range), step)}
            series=${series.map(s => ({ name: s.witness, points: s.points.map(p => [toUnixSeconds(p.time), p.rtt]) }))}
            empty="No round-trip time was measured in this period." />`}<//>`
    }`
}
