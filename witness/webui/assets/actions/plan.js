// This module has the actions for plans, executions and approval steps.

import { actionButton, simpleOperation } from '../components/dialog.js'
import { Table } from '../components/table.js'
import { formatAmount, formatDuration } from '../core/format.js'
import { html } from '../core/html.js'
import { canPerform, hasPermission, store } from '../core/store.js'

// approvalButtons returns the Approve and Deny buttons of an approval step or a fence request. Any
// approver may deny. The witness reports in can_approve whether this user may approve, because the
// approval may require a second user or specific users.
export function approvalButtons({ execution, request, step, text, clusters, can_approve }) {
  return ['Approve', 'Deny'].map(label => {
    const verb = label.toLowerCase()
    const isAllowed = canPerform('approve', ...clusters) && (can_approve || label === 'Deny')
    return actionButton(
      isAllowed,
      label,
      !execution
        ? {
            title: `${label} request ${request}`,
            text,
            isDestructive: label === 'Approve',
            command: () => ['fence', verb, request],
            async send(_, post) {
              await post(`/v1/requests/${request}/${verb}`)
              return `#/requests/${request}`
            },
          }
        : {
            title: `${label} step ${step} of execution ${execution}`,
            text,
            command: () => ['execution', verb, execution, '--step', step],
            async send(_, post) {
              await post(`/v1/executions/${execution}/${verb}`, { step })
            },
          },
    )
  })
}

// executionButtons returns the buttons that apply to an execution in its current state.
export function executionButtons(execution, clusters) {
  const { id } = execution
  const allowed = canPerform('switchover', ...clusters)
  const path = `/v1/executions/${id}`
  const running = execution.state === 'running'
  const executionOperation = (label, text) =>
    simpleOperation(
      `${label} execution ${id}`,
      text,
      `${path}/${label.toLowerCase()}`,
      'execution',
      label.toLowerCase(),
      id,
    )
  // A witness accepts an abort even without a quorum, because that is when it is needed most.
  const canAbort = hasPermission('switchover', ...clusters) && !store.isDisconnected && running
  const isCompletedPlan = execution.state === 'completed' && !execution.drill
  const canFailBack = allowed && isCompletedPlan && execution.targets?.some(target => target.to)
  return [
    actionButton(
      allowed && running && !execution.paused,
      'Pause',
      executionOperation(
        'Pause',
        'Running steps finish, but no new steps start. ' +
          'A switchover that is already draining clients still completes. To stop it, use Abort. ' +
          'If the plan stays paused for a total of one hour, it is aborted automatically.',
      ),
    ),
    actionButton(
      allowed && running && execution.paused,
      'Resume',
      executionOperation('Resume', 'The plan continues with its next steps.'),
    ),
    actionButton(canAbort, 'Abort', {
      title: `Abort execution ${id}`,
      text: 'No new steps start. Client connections that the plan has paused at a proxy are resumed.',
      fields: (_, set) =>
        html`<label><input type="checkbox" onChange=${set('rollback')} /> Roll back to the original primaries</label>`,
      command: ({ rollback }) => ['execution', 'abort', id, rollback && '--rollback'],
      async send({ rollback }, post) {
        await post(`${path}/abort`, { rollback })
      },
    }),
    planButton(canFailBack, 'Fail back', `Fail back execution ${id}`, `${path}/failback`, [
      'execution',
      'failback',
      id,
    ]),
  ]
}

// planButton returns a button that previews a plan with a dry run, and then starts exactly that plan.
// The witness rejects the request if the plan or a primary has changed since the preview. The
// idempotency key ensures that a request that is sent twice starts only one execution.
export const planButton = (allowed, label, title, path, command, targets) =>
  actionButton(allowed, label, {
    title,
    text: 'Clients will briefly be unable to write while the primary changes.',
    fields: (_, set) =>
      targets &&
      html`<label class="field">Target<select onChange=${set('to')}>
    <option value="">Best replica</option>${targets.map(name => html`<option>${name}</option>`)}
  </select></label>`,
    command: ({ to }) => [...command, ...(to ? ['--to', to] : [])],
    preview: async ({ to }, post) => ({
      ...(await post(path, { to, dry_run: true })),
      key: crypto.getRandomValues(new Uint32Array(4)).join('-'),
    }),
    show: ({ execution: e, forecasts, previous_durations: previousDurations }) => html`
    <${Table} rows=${e.targets} columns=${{
      Cluster: a => a.cluster,
      Primary: a => a.to && `${a.from || '?'} → ${a.to}`,
      'Replication lag': a => {
        const f = forecasts?.find(f => f.cluster === a.cluster)?.expected
        return f && (f.ineligible_reason || (f.measured ? formatDuration(f.lag) : formatAmount(f.lag_bytes, 'bytes')))
      },
    }} />
    <p>Steps: ${e.steps.map(s => s.id).join(', ')}.${
      previousDurations?.length > 0 && ` Previous executions took ${previousDurations.map(formatDuration).join(', ')}.`
    }</p>
    ${[...(e.preconditions ?? []), ...e.steps.flatMap(s => s.outcome?.findings ?? [])]
      .filter(f => f.verdict === 'no')
      .map(f => html`<p class="error">${f.text} (${f.rule})</p>`)}`,
    async send({ to }, post, { execution, key }) {
      return `#/executions/${(await post(path, { to, hash: execution.hash }, { 'Idempotency-Key': key })).execution.id}`
    },
  })

// reportLink returns a download link for a report, so that the browser saves the signed bytes unchanged.
export const reportLink = id =>
  html`<a href="/v1/reports/${id}?format=html" download="report-${id}.html">Signed report</a>`
