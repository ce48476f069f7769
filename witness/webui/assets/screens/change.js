// This module has the two screens of change review. Changes lists the configuration changes. Change
// shows the differences of one change, with the buttons to approve, reject or review it.

import { actionButton, simpleOperation } from '../components/dialog.js'
import { renderFacts, Section, Title } from '../components/layout.js'
import { renderStatus, Status, toneOf } from '../components/status.js'
import { Table } from '../components/table.js'
import { commandLine, formatCount, formatRequester, formatTime } from '../core/format.js'
import { html, link } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'
import { canPerform, store } from '../core/store.js'

// A pending change needs attention, unlike a pending step of a plan.
const toneOfChange = change => (change?.status === 'pending' ? 'warn' : toneOf(change?.status))

export function Changes() {
  const { changes } = useLive({ changes: '/v1/changes' })
  return html`
    <${Title} text="Changes" />
    <${Section} title="Configuration changes" response=${changes} command="witnessctl change list">${body => html`
      ${!body.enabled && html`<p>Change review is off. To turn it on, see docs/guides/change-review.md.</p>`}
      <${Table} rows=${body.changes} id=${c => c.id} empty=${body.enabled && 'No change has been submitted for review yet.'} columns=${{
        Change: c => link(`#/changes/${c.id}`, `change ${c.id}`),
        Status: c => html`<${Status} status=${c.status} tone=${toneOfChange(c)} /> ${c.emergency && 'emergency'}`,
        Submitted: c => formatTime(c.submitted),
        'Author and reason': formatRequester,
        'Decided by': c => c.decision?.by,
      }} />`}<//>`
}

export function Change({ names: [id] }) {
  const { one: response } = useLive({ one: `/v1/changes/${id}` })
  const { change, losses, requirements } = bodyOf(response) ?? {}
  const freezes = requirements?.freezes ?? []
  return html`
    <${Title} text="Change ${id}" status=${change?.status} tone=${toneOfChange(change)} />
    <${Section} title=${change?.emergency ? 'Emergency change' : 'Request'} response=${response} command=${commandLine('change', 'show', id)}>${() =>
      renderFacts({
        Author: change.by,
        Reason: change.reason,
        Ticket: change.ticket,
        Submitted: formatTime(change.submitted),
        Expires: formatTime(change.expires),
        Decided: formatTime(change.decision?.at),
        'Decided by': formatRequester(change.decision),
        'Created configuration version': change.version,
      })}<//>
    ${
      change &&
      html`<section><h2>Differences</h2>
      ${renderDifferences(response.body)}
      ${losses.map(l => html`<p>${renderStatus('warning')} ${l.kind} ${l.name} is in use: ${l.current_state}. If this change is applied, ${l.text}</p>`)}
      ${freezes.length > 0 && html`<p>${renderStatus('blocked')} This change cannot take effect during the current change freeze (${freezes.join(', ')}).</p>`}
      ${renderDecisions(change, freezes.length > 0)}
    </section>`
    }`
}

function renderDifferences({ change, changes, summary }) {
  if (change.restored_from) {
    return html`<p>The witnesses were restored from ${change.restored_from}. Any configuration changes made after that point are lost, and Quorate cannot list them.
      ${' '}Compare <code>witnessctl config show</code> with your configuration files.</p>`
  }
  if (change.status === 'pending') {
    // The list is never shortened, because an approval applies all of it.
    const value = (c, text) => (text || c.op === 'changed') && html`<code class="lines">${text ?? '(default)'}</code>`
    return html`<${Table} rows=${changes} columns=${{
      Setting: c => c.what,
      Change: c => c.op,
      Before: c => value(c, c.old),
      After: c => value(c, c.new),
      Effect: c => c.effect,
    }} />`
  }
  const omitted = change.differences - summary.length
  return html`<pre>${summary.join('\n')}</pre>
    ${omitted > 0 && html`<p>This list omits ${formatCount(omitted, 'difference')}, because the full list was too large to store.</p>`}`
}

// renderDecisions returns the buttons for an open change. The author may only reject the change. The
// witness also refuses a user whose credential comes from the author, which the web UI cannot know.
function renderDecisions({ id, status, principal }, isFrozen) {
  const isPending = status === 'pending'
  const isUnreviewed = status === 'unreviewed'
  const isAuthor = !!principal && principal === store.session.name
  const decision = (isPossible, label, text) => {
    const verb = label.toLowerCase()
    return actionButton(
      isPossible && canPerform('approve'),
      label,
      simpleOperation(`${label} change ${id}`, text, `/v1/changes/${id}/${verb}`, 'change', verb, id),
    )
  }
  return html`
    ${isAuthor && (isPending || isUnreviewed) && html`<p>You are the author, so a second user must ${isPending ? 'approve' : 'review'} this change.</p>`}
    <div class="row">
      ${decision(isPending && !isAuthor && !isFrozen, 'Approve', 'The change takes effect immediately.')}
      ${decision(isPending, 'Reject', 'The change is discarded, and the configuration stays as it is.')}
      ${decision(isUnreviewed && !isAuthor, 'Review', 'You confirm that you have checked this emergency change. The configuration stays as it is.')}
    </div>`
}
