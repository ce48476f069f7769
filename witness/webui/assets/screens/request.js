// This module has the screen that follows a power-off or a confirmation, and the failover that results.

import { approvalButtons } from '../actions/plan.js'
import { clusterLink, Reason, renderFacts, Section, Title } from '../components/layout.js'
import { FailoverProgress, Progress } from '../components/progress.js'
import { renderStatus, toneOf } from '../components/status.js'
import { withQuery } from '../core/api.js'
import { formatRequester, formatTime } from '../core/format.js'
import { html } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'
import { useState } from '../lib/hooks.js'

const requestNames = {
  'fence-off': 'Power-off',
  'fence-on': 'Power-on',
  'fence-unblock': 'Unfencing',
  reboot: 'Reboot',
  'confirm-off': 'Power-off confirmation',
  switchover: 'Switchover',
}

const statusLabels = { approval: 'waiting for approval' }

// listSteps returns the progress of a request. A step is complete only if the witness has recorded it.
function listSteps({ status, approvals, kind }) {
  const hasFailed = status === 'refused' || status === 'failed'
  const steps = [{ label: 'Submitted', tone: 'good' }]
  if (status === 'approval') steps.push({ label: 'Waiting for a second user to approve…', tone: 'warn' })
  else if (approvals?.length && !hasFailed) steps.push({ label: 'Approved', tone: 'good' })
  const name = requestNames[kind] ?? kind
  if (hasFailed) return [...steps, { label: `${name} ${status}`, tone: 'bad' }]
  if (status === 'done') return [...steps, { label: `${name} done`, tone: 'good' }]
  return [
    ...steps,
    status === 'approval' ? { label: name, tone: 'idle' } : { label: `${name} in progress…`, tone: 'busy' },
  ]
}

export function Request({ names: [id] }) {
  const [host, setHost] = useState()
  const { response, overview, clusters } = useLive({
    response: `/v1/requests/${id}`,
    overview: '/v1/overview?limit=1',
    clusters: host && withQuery('/v1/clusters', { host }),
  })
  const request = bodyOf(response)?.request
  if (request?.host !== host) setHost(request?.host)
  const approval = bodyOf(overview)?.pending_approvals.find(a => `${a.request}` === id)
  const title = request
    ? `${requestNames[request.kind] ?? request.kind} of ${request.host ?? request.cluster}`
    : `Request ${id}`
  return html`
    <${Title} text=${title} status=${statusLabels[request?.status] ?? request?.status} tone=${toneOf(request?.status)}>
      ${approval && approvalButtons(approval)}
    <//>
    <${Section} title="Progress" response=${response}>${() => html`
      <${Progress} label="Progress of the request" steps=${listSteps(request)} />
      ${request.message && html`<div class="lead"><${Reason} text=${request.message} /></div>`}
      ${renderFacts({ Request: id, Submitted: formatTime(request.time), 'Requested by': formatRequester(request), 'Deciding rule': request.rule })}`}<//>
    ${bodyOf(clusters)?.clusters.map(
      c => html`<section key=${c.name} class="toned ${toneOf(c.health.status)}">
        <div class="heading"><h2>Cluster ${clusterLink(c.name)} ${renderStatus(c.health.status)}</h2></div>
        <div class="lead"><${Reason} text=${c.health.reason} /></div>
        <${FailoverProgress} cluster=${c} />
        ${renderFacts({ Primary: c.pending_fence ? 'none' : (c.primary ?? 'none') })}
      </section>`,
    )}`
}
