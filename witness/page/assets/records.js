// What the command line shows of DNS, of the audit trail and of access.
import { useState } from './lib/hooks.js'
import { action } from './action.js'
import { facts, html, mark, moment, Section, shell, span, Table, Title } from './parts.js'
import { events } from './timeline.js'
import { can, got, may, query, url, useLive } from './witness.js'

// asked hands the fields of a form to a function.
const asked = take => event => { event.preventDefault(); take(Object.fromEntries(new FormData(event.target))) }

export function DNS() {
  const [question, ask] = useState({}), [zone, open] = useState()
  const { zones, trace, text, pools, external, keys } = useLive({
    zones: '/v1/dns', trace: question.name && query('/v1/trace', question), text: zone && url`/v1/dns/${zone}`,
    pools: '/v1/pools', external: '/v1/external-records', keys: '/v1/zone-keys',
  })
  return html`
    <${Title} text="DNS" />
    <${Section} title="Why a name is answered as it is" of=${zones} command=${shell('dns', 'trace', question.name || 'NAME', question.type)}>${() => html`
      <form class="row" onSubmit=${asked(ask)}>
        <label>Name<input name="name" size="32" required autocapitalize="none" spellcheck=${false} /></label>
        <label>Type<select name="type">${['A', 'AAAA', 'SRV', 'TXT', 'CNAME'].map(type => html`<option>${type}</option>`)}</select></label>
        <button>Ask</button>
      </form>
      <div role="status">${got(trace) ? html`<pre>${[trace.body.rcode, ...trace.body.answer].join('\n')}</pre><p>${trace.body.notice}</p>` : trace?.body.message}</div>
      <${Table} rows=${got(trace)?.steps} columns=${{ Name: s => s.name, How: s => s.how, Why: s => s.why, 'Log entry': s => s.entry }} />`}<//>
    <${Section} title="Zones" of=${zones} command=${shell('dns', 'show', zone)}>${body => html`
      <${Table} rows=${body.zones} id=${z => z.name} empty="The witnesses serve no zone." columns=${{
        Zone: z => z.name, TTL: z => z.ttl && span(z.ttl), 'Name servers': z => z.ns?.map(n => n.name).join(', '),
        DNSSEC: z => got(keys)?.keys.filter(k => k.zone == z.name).map(k => `${k.id} ${k.stage}`).join(', ') || 'not signed',
        Records: z => html`<button type="button" aria-label="Show the records of ${z.name}" aria-pressed=${z.name == zone} onClick=${() => open(z.name == zone ? '' : z.name)}>Show</button>`,
      }} />
      ${zone && html`<pre>${got(text)?.replace(/^; managed.*\n/gm, '')}</pre>`}`}<//>
    <${Section} title="Pools" of=${pools} command="witnessctl dns pool">${body => html`
      <${Table} rows=${body.pools} empty="No name follows health checks." columns=${{
        Pool: p => html`${p.name} <small>${p.record}</small>`, Answered: p => p.answered?.join(', ') || 'nothing', Why: p => p.why,
        Targets: p => p.targets?.map(t => html`<div>${mark(t.judged ? t.up ? 'up' : 'down' : 'unknown')} ${t.name}</div>`),
      }} />`}<//>
    <${Section} title="Names in the zones of others" of=${external} command="witnessctl dns external">${body => html`
      <${Table} rows=${body.names} empty="There are none." columns=${{
        Name: n => n.record, Provider: n => n.provider, Values: n => n.values?.join(', '), State: n => html`${mark(n.done ? 'done' : 'waiting')} ${n.reason}`,
      }} />`}<//>`
}

export function Audit() {
  const [filter, setFilter] = useState({})
  const { audit, history } = useLive({ audit: '/v1/audit', history: query('/v1/events', { since: -100, ...filter }) })
  return html`
    <${Title} text="Audit" />
    <${Section} title="The chain of events" of=${audit} command="witnessctl audit status">${a => html`
      ${a.warnings?.map(text => html`<p>${mark('warning')} ${text}</p>`)}
      ${facts({ 'Newest event': a.last, 'Archived here': a.archived && `${a.first} to ${a.archived}`, 'Its hash': a.head && html`<code>${a.head}</code>` })}
      <${Table} rows=${a.signers} columns=${{ Witness: s => s.witness, 'Signed up to': s => `event ${s.seq ?? 0}`, When: s => moment(s.time), Key: s => html`<code>${s.key}</code>` }} />
      <${Table} rows=${a.collectors} columns=${{ Collector: c => c.collector, 'Has up to': c => `event ${c.seq ?? 0}`, State: c => c.text }} />
      ${may('read') && html`<p><a href="/v1/audit/export" download="history.jsonl">Save the whole history</a>, as by <code>witnessctl audit export</code>.
        Without any witness, <code>witnessctl audit verify history.jsonl</code> proves that nobody changed it.</p>`}`}<//>
    <section>
      <h2>The last hundred events, the newest first</h2>
      <form class="row" role="search" onSubmit=${asked(setFilter)}>
        <label>Cluster<input name="cluster" maxlength="63" autocapitalize="none" /></label>
        <label>Level<select name="level"><option value="">all</option><option value="warn,alert">warn and alert</option><option>alert</option></select></label>
        <button>Filter</button>
      </form>
      ${got(history)?.events.length ? events(history.body.events.toReversed()) : history && html`<p>${history.body.message ?? 'There is none like that.'}</p>`}
      <code class="command">witnessctl events --follow</code>
    </section>`
}

const hour = time => time ? `in the hour from ${moment(time)}` : 'never' // the log keeps no more than that
const role = g => [g.role, ...['cluster', 'site', 'tier'].map(scope => g[scope] && `${scope}=${g[scope]}`)].filter(Boolean).join(' ')

const revoke = ({ id, of }) => action(can('access'), 'Revoke', {
  title: `Revoke token ${id}`, text: `${of} cannot use it any more, and sessions that were begun with it end.`, command: () => ['token', 'revoke', id],
  async send(_, post) { await post.remove(url`/v1/access/tokens/${id}`) },
})

export function Access() {
  const { access, certificates } = useLive({ access: '/v1/access', certificates: '/v1/certificates' })
  return html`
    <${Title} text="Access" />
    <${Section} title="Who may do what" of=${access} command="witnessctl access list">${a => html`
      ${a.open && html`<p>${mark('warning')} Nobody is declared, so whoever reaches a witness may do everything. The first admin ends that:</p>
        <code class="command">witnessctl access grant NAME admin --reason 'the first one'</code>`}
      ${a.open_clusters?.length > 0 && html`<p>${mark('warning')} Whoever reaches a witness may act as a program of ${a.open_clusters.slice(0, 20).join(', ')}${a.open_clusters.length > 20 && ', …'},
        and power their hosts off. When those programs have tokens:</p><code class="command">${shell('access', 'close', a.open_clusters[0], '--reason', 'its programs have tokens')}</code>`}
      <${Table} rows=${a.principals} id=${p => p.name} columns=${{
        Principal: p => html`${p.name} <small>${p.kind}</small> ${p.disabled && mark('disabled')}`, Roles: p => p.roles?.map(role).join(', ') || 'none', Logins: p => p.logins?.join(', '),
        'Last came': p => hour(p.used), Reviewed: p => p.reviewed ? `${moment(p.reviewed)} by ${p.reviewer}` : 'never',
      }} />
      <p>Break-glass codes that are not used yet: ${a.break_glass_codes ?? 0}</p>`}<//>
    <${Section} title="Tokens" of=${access} command="witnessctl token list">${a => html`
      <${Table} rows=${a.principals?.flatMap(p => p.tokens?.map(t => ({ ...t, of: p.name })) ?? [])} id=${t => t.id} empty="There are none." columns=${{
        Token: t => html`<code>${t.id}</code>`, Of: t => t.of, For: t => t.text, 'Only as': t => t.roles?.map(role).join(', '),
        Expires: t => moment(t.expires) || 'never', 'Last used': t => hour(t.used), Actions: revoke,
      }} />`}<//>
    <${Section} title="Certificates" of=${certificates} command="witnessctl cert list">${body => html`
      <${Table} rows=${body.certificates} empty="There are none." columns=${{ Name: c => c.name, Kind: c => c.kind, Until: c => moment(c.until), 'Issued by': c => c.by }} />`}<//>`
}
