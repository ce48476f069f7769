// This module has the screens for DNS, the audit log and access control. They show the same data as
// the corresponding witnessctl commands.
import { useState } from './lib/hooks.js'
import { action } from './action.js'
import { facts, html, mark, moment, Section, shell, span, Table, Title } from './parts.js'
import { events } from './timeline.js'
import { can, got, may, query, url, useLive } from './witness.js'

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
    trace: question.name && query('/v1/trace', question),
    text: zone && url`/v1/dns/${zone}`,
    pools: '/v1/pools',
    external: '/v1/external-records',
    keys: '/v1/zone-keys',
  })
  return html`
    <${Title} text="DNS" />
    <${Section} title="DNS trace" of=${zones} command=${shell('dns', 'trace', question.name || 'NAME', question.type)}>${() => html`
      <form class="row" onSubmit=${submitHandler(setQuestion)}>
        <label>Name<input name="name" size="32" required autocapitalize="none" spellcheck=${false} /></label>
        <label>Type<select name="type">${['A', 'AAAA', 'SRV', 'TXT', 'CNAME'].map(type => html`<option>${type}</option>`)}</select></label>
        <button>Trace</button>
      </form>
      <div role="status">${
        got(trace)
          ? html`<pre>${[trace.body.rcode, ...trace.body.answer].join('\n')}</pre><p>${trace.body.notice}</p>`
          : trace?.body.message
      }</div>
      <${Table} rows=${got(trace)?.steps} columns=${{
        Name: s => s.name,
        Source: s => s.source,
        Reason: s => s.reason,
        'Raft log entry': s => s.entry,
      }} />`}<//>
    <${Section} title="Zones" of=${zones} command=${shell('dns', 'show', zone)}>${body => html`
      <${Table} rows=${body.zones} id=${z => z.name} empty="No zones are configured." columns=${{
        Zone: z => z.name,
        TTL: z => z.ttl && span(z.ttl),
        'Name servers': z => z.ns?.map(n => n.name).join(', '),
        DNSSEC: z =>
          got(keys)
            ?.keys.filter(k => k.zone == z.name)
            .map(k => `${k.id} ${k.stage}`)
            .join(', ') || 'not signed',
        Records: z =>
          html`<button type="button" aria-label="Show the records of ${z.name}" aria-pressed=${z.name == zone} onClick=${() =>
            setZone(z.name == zone ? '' : z.name)}>Show</button>`,
      }} />
      ${zone && html`<pre>${got(zoneFile)?.replace(/^; managed.*\n/gm, '')}</pre>`}`}<//>
    <${Section} title="Pools" of=${pools} command="witnessctl dns pool">${body => html`
      <${Table} rows=${body.pools} empty="No pools are configured." columns=${{
        Pool: p => html`${p.name} <small>${p.record}</small>`,
        'Returned by DNS': p => p.answered?.join(', ') || 'none',
        Reason: p => p.reason,
        Targets: p =>
          p.targets?.map(t => html`<div>${mark(t.checked ? (t.up ? 'up' : 'down') : 'unknown')} ${t.name}</div>`),
      }} />`}<//>
    <${Section} title="External records" of=${external} command="witnessctl dns external">${body => html`
      <${Table} rows=${body.names} empty="No external records are configured." columns=${{
        Name: n => n.record,
        Provider: n => n.provider,
        Values: n => n.values?.join(', '),
        State: n => html`${mark(n.done ? 'done' : 'waiting')} ${n.reason}`,
      }} />`}<//>`
}

export function Audit() {
  const [filter, setFilter] = useState({})
  const { audit, history } = useLive({ audit: '/v1/audit', history: query('/v1/events', { since: -100, ...filter }) })
  return html`
    <${Title} text="Audit log" />
    <${Section} title="Integrity" of=${audit} command="witnessctl audit status">${a => html`
      ${a.warnings?.map(text => html`<p>${mark('warning')} ${text}</p>`)}
      ${facts({
        'Latest event': a.last,
        'Archived on this witness': a.archived && `${a.first} to ${a.archived}`,
        'Latest hash': a.head && html`<code>${a.head}</code>`,
      })}
      <${Table} rows=${a.signers} columns=${{
        Witness: s => s.witness,
        'Signed up to': s => `event ${s.seq ?? 0}`,
        Time: s => moment(s.time),
        Key: s => html`<code>${s.key}</code>`,
      }} />
      <${Table} rows=${a.collectors} columns=${{
        'Log collector': c => c.collector,
        'Forwarded up to': c => `event ${c.seq ?? 0}`,
        State: c => c.text,
      }} />
      ${
        may('read') &&
        html`<p><a href="/v1/audit/export" download="history.jsonl">Download the audit log</a>, or run <code>witnessctl audit export</code>.
        To check the file for tampering offline, run <code>witnessctl audit verify history.jsonl</code>.</p>`
      }`}<//>
    <section>
      <h2>Latest 100 events</h2>
      <form class="row" role="search" onSubmit=${submitHandler(setFilter)}>
        <label>Cluster<input name="cluster" maxlength="63" autocapitalize="none" /></label>
        <label>Level<select name="level"><option value="">all</option><option value="warn,alert">warn and alert</option><option>alert</option></select></label>
        <button>Filter</button>
      </form>
      ${
        got(history)?.events.length
          ? events(history.body.events.toReversed())
          : history && html`<p>${history.body.message ?? 'No events match the filter.'}</p>`
      }
      <code class="command">witnessctl events --follow</code>
    </section>`
}

// formatLastUsed formats the time of the last use. The Raft log records it only to the hour.
const formatLastUsed = time => (time ? `${moment(time)}, or up to an hour later` : 'never')
const formatRole = grant =>
  [grant.role, ...['cluster', 'site', 'tier'].map(scope => grant[scope] && `${scope}=${grant[scope]}`)]
    .filter(Boolean)
    .join(' ')

const revokeButton = ({ id, of: principal }) =>
  action(can('access'), 'Revoke', {
    title: `Revoke token ${id}`,
    text: `${principal} will no longer be able to use this token. Sessions that use the token are signed out.`,
    command: () => ['access', 'token', 'revoke', id],
    async send(_, post) {
      await post.remove(url`/v1/access/tokens/${id}`)
    },
  })

export function Access() {
  const { access, certificates } = useLive({ access: '/v1/access', certificates: '/v1/certificates' })
  return html`
    <${Title} text="Access" />
    <${Section} title="Users and service accounts" of=${access} command="witnessctl access list">${a => html`
      ${
        a.access_control_disabled &&
        html`<p>${mark('warning')} Access control is disabled, so any client that can reach a witness has full access. To enable it, create the first admin:</p>
        <code class="command">witnessctl access grant NAME admin --reason 'first admin'</code>`
      }
      ${
        a.unenforced_clusters?.length > 0 &&
        html`<p>${mark('warning')} Access control is not enforced for the clients of ${a.unenforced_clusters.slice(0, 20).join(', ')}${
          a.unenforced_clusters.length > 20 && ' and others'
        }.
        Any client that can reach a witness can act as a member of these clusters and power their hosts off. Give a token to each client of these clusters, and then run:</p><code class="command">${shell(
          'access',
          'enforce',
          a.unenforced_clusters[0],
          '--reason',
          'its clients have tokens',
        )}</code>`
      }
      <${Table} rows=${a.principals} id=${p => p.name} columns=${{
        Account: p => html`${p.name} <small>${p.kind}</small> ${p.disabled && mark('disabled')}`,
        Roles: p => p.roles?.map(formatRole).join(', ') || 'none',
        Logins: p => p.logins?.join(', '),
        'Last used': p => formatLastUsed(p.last_used),
        Reviewed: p => (p.reviewed ? `${moment(p.reviewed)} by ${p.reviewer}` : 'never'),
      }} />
      <p>Unused break-glass codes: ${a.break_glass_codes ?? 0}</p>`}<//>
    <${Section} title="Tokens" of=${access} command="witnessctl access token list">${a => html`
      <${Table} rows=${a.principals?.flatMap(p => p.tokens?.map(t => ({ ...t, of: p.name })) ?? [])} id=${t => t.id} empty="No tokens exist." columns=${{
        Token: t => html`<code>${t.id}</code>`,
        Account: t => t.of,
        Description: t => t.description,
        'Limited to': t => t.roles?.map(formatRole).join(', '),
        Expires: t => moment(t.expires) || 'never',
        'Last used': t => formatLastUsed(t.last_used),
        Actions: revokeButton,
      }} />`}<//>
    <${Section} title="Certificates" of=${certificates} command="witnessctl cert list">${body => html`
      <${Table} rows=${body.certificates} empty="No certificates have been issued." columns=${{
        Name: c => c.name,
        Kind: c => c.kind,
        Expires: c => moment(c.until),
        'Issued by': c => c.by,
      }} />`}<//>`
}
