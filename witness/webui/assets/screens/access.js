// This module has the screen for users, tokens and certificates.

import { actionButton } from '../components/dialog.js'
import { Section, Title } from '../components/layout.js'
import { renderStatus } from '../components/status.js'
import { Table } from '../components/table.js'
import { url } from '../core/api.js'
import { commandLine, formatTime } from '../core/format.js'
import { html } from '../core/html.js'
import { useLive } from '../core/live.js'
import { canPerform } from '../core/store.js'

// formatLastUsed formats the time of the last use. The Raft log records it only to the hour.
const formatLastUsed = time => (time ? `${formatTime(time)}, or up to an hour later` : 'never')
const formatRole = grant =>
  [grant.role, ...['cluster', 'site', 'tier'].map(scope => grant[scope] && `${scope}=${grant[scope]}`)]
    .filter(Boolean)
    .join(' ')

const revokeButton = ({ id, of: principal }) =>
  actionButton(canPerform('access'), 'Revoke', {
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
    <${Section} title="Users and service accounts" response=${access} command="witnessctl access list">${a => html`
      ${
        a.access_control_disabled &&
        html`<p>${renderStatus('warning')} Access control is disabled, so any client that can reach a witness has full access. To enable it, create the first admin:</p>
        <code class="command">witnessctl access grant NAME admin --reason 'first admin'</code>`
      }
      ${
        a.unenforced_clusters?.length > 0 &&
        html`<p>${renderStatus('warning')} Access control is not enforced for the clients of ${a.unenforced_clusters.slice(0, 20).join(', ')}${
          a.unenforced_clusters.length > 20 && ' and others'
        }.
        Any client that can reach a witness can act as a member of these clusters and power their hosts off. Give a token to each client of these clusters, and then run:</p><code class="command">${commandLine(
          'access',
          'enforce',
          a.unenforced_clusters[0],
          '--reason',
          'its clients have tokens',
        )}</code>`
      }
      <${Table} rows=${a.principals} id=${p => p.name} columns=${{
        Account: p => html`${p.name} <small>${p.kind}</small> ${p.disabled && renderStatus('disabled')}`,
        Roles: p => p.roles?.map(formatRole).join(', ') || 'none',
        Logins: p => p.logins?.join(', '),
        'Last used': p => formatLastUsed(p.last_used),
        Reviewed: p => (p.reviewed ? `${formatTime(p.reviewed)} by ${p.reviewer}` : 'never'),
      }} />
      <p>Unused break-glass codes: ${a.break_glass_codes ?? 0}</p>`}<//>
    <${Section} title="Tokens" response=${access} command="witnessctl access token list">${a => html`
      <${Table} rows=${a.principals?.flatMap(p => p.tokens?.map(t => ({ ...t, of: p.name })) ?? [])} id=${t => t.id} empty="No tokens exist." columns=${{
        Token: t => html`<code>${t.id}</code>`,
        Account: t => t.of,
        Description: t => t.description,
        'Limited to': t => t.roles?.map(formatRole).join(', '),
        Expires: t => formatTime(t.expires) || 'never',
        'Last used': t => formatLastUsed(t.last_used),
        Actions: revokeButton,
      }} />`}<//>
    <${Section} title="Certificates" response=${certificates} command="witnessctl cert list">${body => html`
      <${Table} rows=${body.certificates} empty="No certificates have been issued." columns=${{
        Name: c => c.name,
        Kind: c => c.kind,
        Expires: c => formatTime(c.until),
        'Issued by': c => c.by,
      }} />`}<//>`
}
