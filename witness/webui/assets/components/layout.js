// This module has the building blocks of all screens: titles, cards, facts and commands.

import { url } from '../core/api.js'
import { splitSummary, toSentenceCase } from '../core/format.js'
import { html, link } from '../core/html.js'
import { bodyOf } from '../core/live.js'
import { store } from '../core/store.js'
import { useLayoutEffect } from '../lib/hooks.js'
import { Status } from './status.js'
import { Table } from './table.js'

// Command renders a command line. The property "on" names the host on which to run the command.
export const Command = ({ on, children }) => html`<code class="command" data-on=${on}>${children}</code>`

// Title renders the heading of a screen with an optional status, and sets the title of the tab.
export function Title({ text, status, tone, children }) {
  // A hidden tab receives no updates, so its title must not keep showing a healthy status.
  const title = [!document.hidden && (store.isDisconnected ? 'connection lost' : status), text, 'Quorate']
    .filter(Boolean)
    .join(' · ')
  useLayoutEffect(() => {
    document.title = title
  }, [title])
  return html`<div class="title">
    <h1 tabindex="-1">${text}</h1>
    <span role="status">${status && html`<${Status} status=${status} tone=${tone} />`}</span>
    <div class="row">${children}</div>
  </div>`
}

// Loaded renders a response by passing its body to the child function. If the response is missing or
// is an error, it shows the reason instead.
export function Loaded({ response, children }) {
  if (!response) return html`<p class="muted">${store.isDisconnected ? 'Not loaded (no connection).' : 'Loading…'}</p>`
  if (bodyOf(response) === undefined) return html`<p>${response.body.message ?? response.body.detail}</p>`
  return children(response.body)
}

// Section is a card that renders a response as Loaded does. The optional command is the witnessctl
// command that shows the same data, and controls appear next to the heading.
export const Section = ({ title, response, command, tone, controls, children }) => html`
  <section class=${tone && `toned ${tone}`}>
    <div class="heading"><h2>${title}</h2>${controls}</div>
    <${Loaded} response=${response}>${children}<//>
    ${command && html`<${Command}>${command}<//>`}
  </section>`

// rawErrorPattern matches the addresses and phrases that are typical of an error from another program.
const rawErrorPattern = /:\/\/|\d+\.\d+\.\d+\.\d+|\]:\d|dial |timeout|deadline|refused|exit (code|status)/
const maxInlineDetails = 140

// Reason renders a message from the witness. Everything after the first sentence is behind a
// disclosure if it is long or contains a raw error.
export function Reason({ text }) {
  if (!text) return null
  const { summary, details } = splitSummary(text)
  if (!details) return toSentenceCase(summary)
  if (details.length <= maxInlineDetails && !rawErrorPattern.test(details))
    return `${toSentenceCase(summary)} ${details}`
  return html`${toSentenceCase(summary)}<details class="more"><summary>Details</summary><p>${details}</p></details>`
}

// Choice renders a group of buttons of which one is selected. options maps each value to its label.
export const Choice = ({ label, options, value, onChange }) => html`
  <div class="choice" role="group" aria-label=${label}>${Object.entries(options).map(
    ([option, text]) =>
      html`<button type="button" aria-pressed=${option === value} onClick=${() => onChange(option)}>${text}</button>`,
  )}</div>`

// renderFacts renders an object as a list of labels and values, and omits the empty values.
export const renderFacts = valuesByLabel =>
  html`<dl>${Object.entries(valuesByLabel).map(([name, value]) =>
    value ? html`<div><dt>${name}</dt><dd>${value}</dd></div>` : null,
  )}</dl>`

// renderRules renders evaluated rules as a table. The result has no color, because the result "no" is
// good news as often as it is bad news.
export const renderRules = findings =>
  html`<${Table} rows=${findings} columns=${{
    Rule: f => html`<code class="rule">${f.rule}</code>`,
    Result: f => f.verdict,
    'Explanation and inputs': f => html`${f.text}<code class="inputs">${f.inputs}</code>`,
  }} />`

// renderNextSteps renders the next steps for an operator. Each step has a text, a command, or both.
export const renderNextSteps = steps => steps?.map(renderStep)

// renderRescueHelp explains how to save the writes that only a former primary has.
const renderRescueHelp = () => html`<details class="more"><summary>How to copy the data first</summary>
  <p>Copy or snapshot the disk while the host is off. Unless the cluster has <code>power_on: manual</code>, the
    witnesses can power the host on again after an automatic failover. They do not power on a host that an operator
    has fenced. To keep the host off, fence it manually, even if it is already off.</p>
  <p>If you must boot the host to copy the data, keep the database from starting.
    Add <code>systemd.mask=patroni.service</code> to the kernel command line in
    the boot menu. If the cluster does not use Patroni,
    mask <code>witness-agent</code> and the database service. If the host is still
    running, stop those services before you reconnect it.</p>
</details>`

function renderStep({ text, host, command }) {
  // The text before a power-on can end with a warning about data, which the command must not appear to follow.
  const isPowerOn = command?.startsWith('witnessctl fence on ')
  const sentence = text && toSentenceCase(isPowerOn ? text.replace(/:$/, '.') : text)
  return html`
    ${sentence && html`<p>${sentence}</p>`}
    ${text?.includes('unreplicated writes') && renderRescueHelp()}
    ${isPowerOn && html`<p>This command powers the host on:</p>`}
    ${command && html`<${Command} on=${host}>${command}<//>`}`
}

export const clusterLink = name => link(url`#/clusters/${name}`, name)
export const serviceLink = name => link(url`#/services/${name}`, name)

// splitComponent returns the kind and the name of a component that is written as KIND:NAME.
export const splitComponent = component => component.split(/:(.*)/s, 2)

// componentLink renders the kind and the name of a component. Clusters and services are links.
export function componentLink(component) {
  const [kind, name] = splitComponent(component)
  const linkTo = { cluster: clusterLink, service: serviceLink }[kind]
  return html`${kind} ${linkTo ? linkTo(name) : name}`
}
