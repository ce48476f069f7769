// This module has the screen for DNS zones, pools and external records.

import { Section, Title } from '../components/layout.js'
import { renderStatus } from '../components/status.js'
import { Table } from '../components/table.js'
import { url, withQuery } from '../core/api.js'
import { commandLine, formatDuration } from '../core/format.js'
import { html } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'
import { useState } from '../lib/hooks.js'

// keyStageLabels explains each stage of a DNSSEC key.
const keyStageLabels = {
  incoming: 'new, waiting for resolver caches',
  ready: 'add its DS record to the parent zone',
  leaving: 'will be removed',
  ending: 'delete its DS record from the parent zone',
}

// submitHandler returns an event handler that passes the fields of a submitted form to a function.
const submitHandler = handleFields => event => {
  event.preventDefault()
  handleFields(Object.fromEntries(new FormData(event.target)))
}

export function DNS() {
  const [question, setQuestion] = useState({})
  const [zone, setZone] = useState()
  const {
    zones,
    trace,
    text: zoneFile,
    pools,
    external,
    keys,
  } = useLive({
    zones: '/v1/dns',
    trace: question.name && withQuery('/v1/trace', question),
    text: zone && url`/v1/dns/${zone}`,
    pools: '/v1/pools',
    external: '/v1/external-records',
    keys: '/v1/zone-keys',
  })
  return html`
    <${Title} text="DNS" />
    <${Section} title="DNS trace" response=${zones} command=${commandLine('dns', 'trace', question.name || 'NAME', question.type)}>${() => html`
      <form class="row" onSubmit=${submitHandler(setQuestion)}>
        <label>Name<input name="name" size="32" required autocapitalize="none" spellcheck=${false} /></label>
        <label>Type<select name="type">${['A', 'AAAA', 'SRV', 'TXT', 'CNAME'].map(type => html`<option>${type}</option>`)}</select></label>
        <button>Trace</button>
      </form>
      <div role="status">${
        bodyOf(trace)
          ? html`<pre>${[trace.body.rcode, ...trace.body.answer].join('\n')}</pre><p>${trace.body.notice}</p>`
          : trace?.body.message
      }</div>
      <${Table} rows=${bodyOf(trace)?.steps} columns=${{
        Name: s => s.name,
        Source: s => s.source,
        Reason: s => s.reason,
        'Raft log entry': s => s.entry,
      }} />`}<//>
    <${Section} title="Zones" response=${zones} command=${commandLine('dns', 'show', zone)}>${body => html`
      <${Table} rows=${body.zones} id=${z => z.name} empty="No zones are configured." columns=${{
        Zone: z => z.name,
        TTL: z => z.ttl && formatDuration(z.ttl),
        'Name servers': z => z.ns?.map(n => n.name).join(', '),
        DNSSEC: z =>
          bodyOf(keys)
            ?.keys.filter(k => k.zone === z.name)
            .map(k => `key ${k.id} (${keyStageLabels[k.stage] ?? k.stage})`)
            .join(', ') || 'not signed',
        Records: z =>
          html`<button type="button" aria-label="Show the records of ${z.name}" aria-pressed=${z.name === zone} onClick=${() =>
            setZone(z.name === zone ? '' : z.name)}>Show</button>`,
      }} />
      ${zone && html`<pre>${bodyOf(zoneFile)?.replace(/^; managed.*\n/gm, '')}</pre>`}`}<//>
    <${Section} title="Pools" response=${pools} command="witnessctl dns pool">${body => html`
      <${Table} rows=${body.pools} empty="No pools are configured." columns=${{
        Pool: p => html`${p.name} <small>${p.record}</small>`,
        'Returned by DNS': p => p.answered?.join(', ') || 'none',
        Reason: p => p.reason,
        Targets: p =>
          p.targets?.map(
            t => html`<div>${renderStatus(t.checked ? (t.up ? 'up' : 'down') : 'unknown')} ${t.name}</div>`,
          ),
      }} />`}<//>
    <${Section} title="External records" response=${external} command="witnessctl dns external">${body => html`
      <${Table} rows=${body.names} empty="No external records are configured." columns=${{
        Name: n => n.record,
        Provider: n => n.provider,
        Values: n => n.values?.join(', '),
        State: n => html`${renderStatus(n.done ? 'done' : 'waiting')} ${n.reason}`,
      }} />`}<//>`
}
