// This module shows how far a failover has come, and the state of a cluster in one sentence.

import { formatDuration } from '../core/format.js'
import { html } from '../core/html.js'
import { Icon } from './status.js'

// failoverSteps has the labels of each step before, during and after it. The second step ends when
// the witnesses release the primary role. Depending on the evidence, the host may still be running.
const failoverSteps = [
  { upcoming: 'Confirm the failure', running: 'Confirming the failure…', done: 'Failure detected' },
  { upcoming: 'Fence the old primary', running: 'Fencing the old primary…', done: 'Primary role released' },
  { upcoming: 'Promote a replica', running: 'Promoting a replica…' },
]

// currentStepByCause has the index of the step that a cluster with this health cause is waiting for.
const currentStepByCause = {
  'primary-unresponsive': 0,
  fencing: 1,
  'self-fencing': 1,
  'fencing-unconfirmed': 1,
  'failover-blocked': 1,
  electing: 2,
  'no-successor': 2,
}

// Progress renders steps, each with a label and a tone.
export const Progress = ({ label, steps }) =>
  html`<ol class="progress" aria-label=${label}>${steps.map(
    step => html`<li class=${step.tone}><${Icon} name=${step.tone} />${step.label}</li>`,
  )}</ol>`

// FailoverProgress renders the steps of a failover that is in progress or blocked, and otherwise nothing.
export function FailoverProgress({ cluster: { health, kind, run, primary, multi_primary: isMultiPrimary } }) {
  if (kind === 'corosync') return null // Pacemaker, and not a witness, moves the resources.
  if (isMultiPrimary) return null // The surviving node continues without fencing or a promotion.
  const current = currentStepByCause[health.cause]
  // A cluster can lack a successor without a failover, for example after all members were stopped.
  // It also has no primary for a moment during a switchover.
  if (current == null || (current > 0 && run?.kind !== 'failover')) return null
  // The witnesses do not fence a primary that has no successor, so the second step can be skipped.
  const isDone = [true, !primary]
  const steps = failoverSteps.map(({ upcoming, running, done }, i) => {
    if (i < current && isDone[i]) return { label: done, tone: 'good' }
    if (i !== current) return { label: upcoming, tone: 'idle' }
    return health.status === 'down' ? { label: `${upcoming}: blocked`, tone: 'bad' } : { label: running, tone: 'busy' }
  })
  return html`<${Progress} label="Progress of the failover" steps=${steps} />`
}

// oldPrimaryTexts completes a sentence about the old primary for each kind of evidence.
const oldPrimaryTexts = {
  clean: 'stepped down',
  'observed-off': 'was fenced (powered off)',
  'feeds-off': 'was fenced (power feeds off)',
  storage: 'was fenced from its storage',
  'self-fenced': 'has had time to be reset by its watchdog',
  'sync-replication': 'cannot commit alone (synchronous replication)',
  'confirmed-by-operator': 'was confirmed off by an operator',
  assumed: 'is only assumed to have stopped',
  unfenced: 'was not fenced',
}

// evidenceLabels has a short label for each kind of evidence that a host or a primary has stopped.
const evidenceLabels = {
  clean: 'stepped down',
  'observed-off': 'powered off',
  'feeds-off': 'power feeds off',
  storage: 'fenced from its storage',
  'self-fenced': 'watchdog timeout',
  'sync-replication': 'synchronous replication',
  'confirmed-by-operator': 'confirmed off by an operator',
  assumed: 'lease expiry',
  unfenced: 'no fencing',
  withdrawn: 'quorum vote withdrawn',
}

// describeEvidence returns the label for a kind of evidence.
export const describeEvidence = evidence => evidenceLabels[evidence] ?? evidence

// hasFailedOver reports whether an incident has caused a failover to another member of a cluster.
const hasFailedOver = ({ run }) => run?.state === 'completed' && run.from !== run.to

// hasFormerPrimary reports whether a failover has left a member that can have unreplicated writes.
export const hasFormerPrimary = cluster => hasFailedOver(cluster) && !cluster.multi_primary

// describeCompletedRun describes the completed failover of an affected cluster, or returns nothing.
// The record of a failover has no measurement of the data loss, so the text only names the risk.
export function describeCompletedRun(cluster) {
  if (!hasFailedOver(cluster)) return null
  const { run, evidence, kind } = cluster
  const oldPrimary = oldPrimaryTexts[evidence] ? ` ${run.from} ${oldPrimaryTexts[evidence]}.` : ''
  const isSynchronous = kind === 'patroni' && evidence === 'sync-replication'
  const loss = isSynchronous
    ? 'Commits that no standby confirmed may have been lost.'
    : 'Unreplicated writes may have been lost.'
  const downtime = run.outage_seconds ? ` Writes stopped for ${formatDuration(run.outage_seconds)}.` : ''
  return `Failed over from ${run.from} to ${run.to}.${oldPrimary}${downtime}${hasFormerPrimary(cluster) ? ` ${loss}` : ''}`
}
