// This module has the actions for clusters, hosts and alerts. Each function returns a button only if
// the user has the permission and the current state allows the action. The witness checks every
// request again.

import { actionButton } from '../components/dialog.js'
import { renderFacts } from '../components/layout.js'
import { url } from '../core/api.js'
import { formatDuration, toSentenceCase } from '../core/format.js'
import { html } from '../core/html.js'
import { canPerform, isOutdated } from '../core/store.js'
import { planButton } from './plan.js'

const newIdempotencyKey = () => ({ 'Idempotency-Key': crypto.getRandomValues(new Uint32Array(4)).join('-') })

// hasActivePrimary reports whether a primary has a valid lease and is not being replaced.
const hasActivePrimary = cluster => !!cluster.primary && !cluster.pending_fence && !cluster.run

const isPaused = cluster => !!cluster.maintenance || cluster.health.cause === 'paused'

// switchoverButton offers a graceful change of the primary if a replica is ready.
export function switchoverButton({ cluster }) {
  const { name } = cluster
  const targets = cluster.members.filter(m => m.role !== 'primary' && m.ready).map(m => m.name)
  // In a corosync cluster, every active node has the role of a primary.
  const hasTarget = targets.length > 0 || cluster.kind === 'corosync'
  const isPossible = hasActivePrimary(cluster) && hasTarget && !isPaused(cluster)
  const path = url`/v1/plans/${name}/executions`
  const isOffered = canPerform('switchover', name) && isPossible
  return planButton(isOffered, 'Switch over', `Switch over ${name}`, path, ['switchover', name], targets)
}

// failoverButton offers to power off the primary, under the same conditions as `witnessctl failover`.
// The request names the epoch, so the witness refuses it if the primary has changed in the meantime.
export function failoverButton({ cluster, forecast, paths, can_fence: permittedHosts, needs_approval: approvalHosts }) {
  const { name, primary, primary_host: host, epoch } = cluster
  const canFence = paths.some(p => p.host === host && ['tested', 'untested'].includes(p.status))
  const usesFenceDevices = cluster.kind !== 'corosync' && !['self', 'none'].includes(cluster.policy.fencing)
  const wouldPromote = hasActivePrimary(cluster) && !isPaused(cluster) && forecast.outcome === 'failover'
  const isPossible = canFence && usesFenceDevices && wouldPromote
  const isPrimaryReady = cluster.members.some(m => m.name === primary && m.ready)
  const isHealthy = isPrimaryReady && cluster.health.cause !== 'primary-unresponsive'
  const request = { op: 'off', host, override: ['fence.primary'], failover: { cluster: name, epoch } }
  const idempotencyKey = newIdempotencyKey()
  const scenario = forecast.scenarios.find(s => s.id === 'host')
  return actionButton(canPerform('fence', name) && permittedHosts?.includes(host) && isPossible, 'Fail over', {
    title: `Fail over ${name}`,
    text: `${host} will be powered off without a shutdown. Writes that no replica has received will be lost.`,
    isDestructive: true,
    async preview(_, post) {
      const { preview } = await post('/v1/fences', { ...request, dry_run: true, reason: 'dry run', by: 'preview' })
      if (preview.plan?.refuse) throw new Error(`The witnesses would refuse this failover: ${preview.plan.reason}`)
      return preview
    },
    show: () => html`
      ${renderFacts({
        'Current primary': primary,
        'New primary': forecast.candidates.join(' or '),
        'Expected downtime': scenario?.seconds > 0 ? `about ${formatDuration(Math.ceil(scenario.seconds))}` : 'unknown',
        'Expected data loss': scenario?.loss_text ?? 'unknown',
      })}
      ${approvalHosts?.includes(host) && html`<p>A second user must approve the power-off.</p>`}`,
    fields: () =>
      isHealthy &&
      html`<label class="check"><input type="checkbox" required />
        ${primary} is healthy, and a switchover would be safer. Power off ${host} anyway.</label>`,
    command: () => ['failover', name, isHealthy && '--force', '--yes'],
    send: async (_, post) => `#/requests/${(await post('/v1/fences', request, idempotencyKey)).request.id}`,
  })
}

// hostToConfirm returns the host that one of the witness's next steps asks to confirm as off, if any.
export const hostToConfirm = step => step.command?.match(/^witnessctl fence confirm-off (\S+)/)?.[1]

// confirmOffButton offers the next step that confirms a host as off. The text of the step says what
// to verify first, which depends on the situation. The lists of hosts come from the witness.
export function confirmOffButton(step, { can_confirm_off: permittedHosts, needs_approval: approvalHosts }, className) {
  const host = hostToConfirm(step)
  const idempotencyKey = newIdempotencyKey()
  const operation = {
    title: `Confirm that ${host} is off`,
    text:
      'The witnesses cannot verify your confirmation, and will treat the host as off. ' +
      `If ${host} is still running, two primaries can accept writes (split-brain), and data can be lost.`,
    isDestructive: true,
    fields: () => html`${step.text && html`<p>${toSentenceCase(step.text)}</p>`}
      ${approvalHosts?.includes(host) && html`<p>A second user must approve your confirmation before it takes effect.</p>`}
      <label class="check"><input type="checkbox" required />
        I have checked that ${host} is off. It is not merely unreachable.</label>`,
    command: () => ['fence', 'confirm-off', host],
    send: async (_, post) =>
      `#/requests/${(await post(url`/v1/hosts/${host}/confirm-off`, {}, idempotencyKey)).request.id}`,
  }
  return actionButton(permittedHosts?.includes(host) && !isOutdated(), operation.title, operation, className)
}

// maintenanceButton starts or ends maintenance mode. Patroni and Pacemaker have their own commands
// for that, so only lease clusters get the button.
export function maintenanceButton({ cluster }) {
  const { name } = cluster
  const [label, verb, text] = cluster.maintenance
    ? [
        'End maintenance',
        'resume',
        `Automatic failover of cluster ${name} resumes. If the primary has failed, a failover starts.`,
      ]
    : [
        'Start maintenance',
        'pause',
        `Automatic failover stops. If the primary fails, ${name} stays down until you end the maintenance.`,
      ]
  const isPossible = cluster.kind === 'lease' && (cluster.maintenance || !cluster.run)
  return actionButton(canPerform('switchover', name) && isPossible, label, {
    title: `${label} of ${name}`,
    text,
    command: () => ['cluster', verb, name],
    async send(_, post) {
      await post(url`/v1/clusters/${name}/${verb}`)
      return url`#/clusters/${name}`
    },
  })
}

// acknowledgeButton stops the escalation of alerts. Each alert has an id and a list of clusters.
export function acknowledgeButton(alerts, className) {
  const ids = alerts.filter(alert => canPerform('acknowledge', ...(alert.clusters ?? []))).map(alert => alert.id)
  const operation = {
    title: `Acknowledge ${ids.length > 1 ? 'alerts' : 'alert'} ${ids.join(', ')}`,
    text: 'Acknowledging stops the escalation to further receivers. It does not fix the problem. Receivers are notified again if the problem gets worse.',
    commands: () => ids.map(id => ['alert', 'ack', id]),
    async send(_, post) {
      for (const id of ids) await post(`/v1/alerts/${id}/acknowledge`)
    },
  }
  return actionButton(ids.length > 0, 'Acknowledge', operation, className)
}
