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
export function FailoverProgress({ cluster: { health, kind, run, primary } }) {
  if (kind === 'corosync') return null // Pacemaker, and not a witness, moves the resources.
  const current = currentStepByCause[health.cause]
  // A cluster can lack a successor without a failover, for example after all members were stopped.
  if (current == null || (current > 0 && !run)) return null
  // The witnesses do not fence a primary that has no successor, so the second step can be skipped.
  const isDone = [true, !primary]
  const steps = failoverSteps.map(({ upcoming, running, done }, i) => {
    if (i < current && isDone[i]) return { label: done, tone: 'good' }
    if (i !== current) return { label: upcoming, tone: 'idle' }
    return health.status === 'down' ? { label: `${upcoming}: blocked`, tone: 'bad' } : { label: running, tone: 'busy' }
  })
  return html`<${Progress} label="Progress of the failover" steps=${steps} />`
}

// describeCompletedRun returns a sentence about a failover that has completed, or nothing.
export function describeCompletedRun(run) {
  if (run?.state !== 'completed' || run.from === run.to) return null
  const downtime = run.outage_seconds ? ` Writes stopped for ${formatDuration(run.outage_seconds)}.` : ''
  return `Failed over from ${run.from} to ${run.to}.${downtime}`
}
