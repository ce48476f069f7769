// This module has the screen that predicts the impact of losing the components that the user selects.

import { componentLink, Section, splitComponent, Title } from '../components/layout.js'
import { renderStatus, Status } from '../components/status.js'
import { Shortened, Table } from '../components/table.js'
import { commandLine, formatCount, formatDuration } from '../core/format.js'
import { html } from '../core/html.js'
import { bodyOf, useLive, usePolled } from '../core/live.js'
import { lostComponents, whatIfPath, whatIfURL } from '../core/router.js'
import { useMemo } from '../lib/hooks.js'

// WhatIf keeps the selected components in the URL, so that a prediction can be shared as a link.
export function WhatIf({ params }) {
  const lost = lostComponents(params)
  useLive({})
  const { components } = usePolled({ components: '/v1/whatif/components' }, 60)
  const { prediction } = usePolled({ prediction: lost.length > 0 && whatIfPath(lost) }, 30)
  // There can be thousands of options, and the screen is rendered every second.
  const options = useMemo(
    () =>
      Object.entries(Object.groupBy(bodyOf(components)?.components ?? [], c => splitComponent(c)[0])).map(
        ([kind, group]) =>
          html`<optgroup key=${kind} label=${kind}>${group.map(c => html`<option key=${c} value=${c}>${c}</option>`)}</optgroup>`,
      ),
    [components],
  )
  function add(event) {
    event.preventDefault()
    location.hash = whatIfURL([...new Set([...lost, event.target.elements.component.value])])
  }
  function remove(component) {
    location.hash = whatIfURL(lost.filter(c => c !== component))
    document.querySelector('select')?.focus() // The button that has the focus disappears.
  }
  return html`
    <${Title} text="What-if analysis" />
    <${Section} title="Lost components" response=${components}>${() => html`
      <p>Add each component whose failure you want to simulate. The simulation changes nothing.</p>
      <form class="row" onSubmit=${add}>
        <label>Component<select name="component" required><option value="">Select a component</option>${options}</select></label>
        <button>Add</button>
      </form>
      <div class="row">${lost.map(
        c =>
          html`<button key=${c} type="button" class="removable" aria-label="Remove ${c}" onClick=${() => remove(c)}>${c}</button>`,
      )}</div>`}<//>
    ${
      lost.length > 0 &&
      html`<${Section} title="Prediction" response=${prediction} command=${commandLine('whatif', ...lost.map(c => ['--lose', c]))}>${result => html`
      <p class="lead" role="status">${result.summary}</p>
      ${result.lost_witnesses.length > 0 && html`<p>Lost witnesses: ${result.lost_witnesses.join(', ')}</p>`}
      ${renderImpacts([...result.clusters, ...result.services])}
      ${result.unaffected_clusters > 0 && html`<p>${formatCount(result.unaffected_clusters, 'cluster')} would be unaffected.</p>`}`}<//>`
    }`
}

// renderImpacts lists the outages in their order of recovery, and then everything else.
const renderImpacts = impacts =>
  html`<${Shortened} rows=${impacts.toSorted((a, b) => (a.order ?? impacts.length + 1) - (b.order ?? impacts.length + 1))}>${rows => html`
    <${Table} rows=${rows} id=${i => i.component} columns=${{
      'Name (in recovery order)': i => html`${i.order && `${i.order}. `}${componentLink(i.component)}`,
      Outcome: i =>
        html`${renderStatus(i.outcome)}${i.assumption ? ' (risks split-brain if the old primary is still running)' : i.untested && ' (untested fence device)'}`,
      Outage: formatOutage,
      'Data loss': i => i.data_loss.text,
      RTO: i => renderVerdict(i.rto),
      RPO: i => renderVerdict(i.rpo),
      Reason: i => (i.source && i.source !== i.component ? `${i.source}: ${i.reason}` : i.reason),
    }} />`}<//>`

function formatOutage({ order, seconds, outcome }) {
  if (!order) return 'none'
  if (seconds) return `about ${formatDuration(Math.max(1, Math.round(seconds)))}`
  return ['unknown', 'pauses', 'fails-over'].includes(outcome) ? 'unknown' : 'until repaired'
}

const renderVerdict = ({ verdict, seconds }) =>
  seconds != null &&
  html`<${Status} status=${verdict} tone=${verdict === 'missed' ? 'bad' : undefined} /><div><small>objective ${formatDuration(seconds)}</small></div>`
