// This module has the screen that lists the events of the audit log.

import { Command, Loaded, renderFacts, Section, Title } from '../components/layout.js'
import { renderStatus } from '../components/status.js'
import { FilteredList, FilterSelect, Table } from '../components/table.js'
import { withQuery } from '../core/api.js'
import { formatRequester, formatTime } from '../core/format.js'
import { html } from '../core/html.js'
import { useLive } from '../core/live.js'
import { setParams } from '../core/router.js'
import { hasPermission, store } from '../core/store.js'
import { renderEvents } from './timeline.js'

// maxEvents is the number of events that the witness returns in one response.
const maxEvents = 1000
const presetHours = { 1: 'Last hour', 24: 'Last 24 hours', 168: 'Last 7 days' }
const levelQueries = new Map([
  ['warn and alert', 'warn,alert'],
  ['alert', 'alert'],
])

// The URL has times in the format of a datetime-local field. They are in UTC, like all other times.
const toRFC3339 = text => (/^\d{4}-\d\d-\d\dT\d\d:\d\d$/.test(text) ? `${text}:00Z` : null)
const toFieldValue = milliseconds => new Date(milliseconds).toISOString().slice(0, 16)

function renderTimeRange(params) {
  const renderTimeField = (name, label) =>
    html`<label>${label}<input type="datetime-local" value=${params.get(name) ?? ''}
      onChange=${event => setParams({ [name]: event.target.value, offset: null })} /></label>`
  const selectPreset = hours =>
    setParams({ from: toFieldValue(Date.parse(store.meta.time) - hours * 3600_000), to: null, offset: null })
  return html`<div class="filters" role="group" aria-label="Time range">
    ${renderTimeField('from', 'From (UTC)')}${renderTimeField('to', 'To (UTC)')}
    ${Object.entries(presetHours).map(
      ([hours, label]) => html`<button type="button" onClick=${() => selectPreset(hours)}>${label}</button>`,
    )}
    <button type="button" onClick=${() => setParams({ from: null, to: null, offset: null })}>Any time</button>
    <label>Cluster<input maxlength="63" size="14" autocapitalize="none" value=${params.get('cluster') ?? ''}
      onInput=${event => setParams({ cluster: event.target.value, offset: null })} /></label>
    <${FilterSelect} params=${params} name="level" label="Level" values=${[...levelQueries.keys()]} />
  </div>`
}

export function Audit({ params }) {
  const { audit, history } = useLive({
    audit: '/v1/audit',
    history: withQuery('/v1/events', {
      since: -maxEvents,
      cluster: params.get('cluster'),
      level: levelQueries.get(params.get('level')),
      from: toRFC3339(params.get('from')),
      to: toRFC3339(params.get('to')),
    }),
  })
  return html`
    <${Title} text="Audit log" />
    <section>
      <div class="heading"><h2>Events</h2></div>
      ${store.meta && renderTimeRange(params)}
      <${Loaded} response=${history}>${({ events }) => html`
        <${FilteredList} params=${params} rows=${events.toReversed()} empty="No events match the filter."
          searchText=${e => [e.text, e.kind, e.host, e.rule, e.by, formatRequester(e.who)]}
          filters=${{ Kind: e => e.kind }}>${renderEvents}<//>
        <p class="muted">${
          events.length === maxEvents
            ? `Only the newest ${maxEvents} events of this time range are searched. Narrow the range to see older events.`
            : 'This list has the recent events that the witnesses keep in memory. The exported audit log also has older events.'
        }</p>`}<//>
      <${Command}>witnessctl events --follow<//>
    </section>
    <${Section} title="Integrity" response=${audit} command="witnessctl audit status">${a => html`
      ${a.warnings?.map(text => html`<p>${renderStatus('warning')} ${text}</p>`)}
      ${renderFacts({
        'Latest event': a.last,
        'Archived on this witness': a.archived && `events ${a.first} to ${a.archived}`,
        'Latest hash': a.head && html`<code>${a.head}</code>`,
      })}
      <${Table} rows=${a.signers} columns=${{
        Witness: s => s.witness,
        'Last signed event': s => `${s.seq ?? 0}`,
        Time: s => formatTime(s.time),
        Key: s => html`<code>${s.key}</code>`,
      }} />
      <${Table} rows=${a.collectors} columns=${{
        'Log collector': c => c.collector,
        'Forwarded up to': c => `event ${c.seq ?? 0}`,
        State: c => c.text,
      }} />
      ${
        hasPermission('read') &&
        html`<p><a href="/v1/audit/export" download="history.jsonl">Download the audit log</a>, or run <code>witnessctl audit export</code>.
        To check the file for tampering offline, run <code>witnessctl audit verify history.jsonl</code>.</p>`
      }`}<//>`
}
