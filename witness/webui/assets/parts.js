// This module has the building blocks of all screens: status icons, sections, tables, and the
// functions that format times and sizes.
import { h } from './lib/preact.js'
import { useLayoutEffect, useState } from './lib/hooks.js'
import htm from './lib/htm.js'
import { got, known, tame, url } from './witness.js'

export const html = htm.bind(h)

// A tone is a class of statuses with one color and one icon. Each entry of tones has the SVG path of
// the icon and the statuses of that tone. The icon always appears next to text, so that color alone
// never carries information.
const circlePath = 'M8 1.5a6.5 6.5 0 1 0 .01 0'
const tones = {
  good: [
    circlePath + 'M5 8.2l2.2 2.2L11 6',
    'protected automatic completed done passed tested met yes up ready alive resolved signed ' +
      'ok redundant in-sync current applied reviewed unaffected',
  ],
  warn: [
    'M8 1.8 15 14H1zM8 6.5v3M8 11.8v.01',
    'partial manual assumed untested not-measured unprotected suspect warning warn passive storage wait waiting paused overridden aborted rolled-back missed ineligible disabled ' +
      'degraded not-redundant drifted expiring overdue unsigned changed unreviewed pauses fails-over',
  ],
  bad: [
    'M2 2h12v12H2zM5.5 5.5l5 5m0-5-5 5',
    'failover down critical alert failed stopped blocked refused wrong unreachable none fenced lost stops already-down',
  ],
  busy: ['M3 2.5 13.5 8 3 13.5z', 'switchover running undoing'],
  idle: [circlePath, ''],
}
export const toneOf = status => Object.keys(tones).find(tone => tones[tone][1].split(' ').includes(status)) ?? 'idle'

// Mark renders a status with the icon and the color of its tone. Children replace the status text.
export const Mark = ({ word, tone = toneOf(word), children }) =>
  html`<span class="mark ${tone}"><svg viewBox="0 0 16 16" aria-hidden="true"><path d=${tones[tone][0]} /></svg>${children ?? word}</span>`
export const mark = word => html`<${Mark} word=${word} />`

// worstFirst returns the rows sorted by the worst tone of the statuses that statusesOf returns for
// each row. An unknown status comes before a good one.
export function worstFirst(rows, statusesOf) {
  const rank = row => Math.min(...statusesOf(row).map(s => ['bad', 'warn', 'busy', 'idle', 'good'].indexOf(toneOf(s))))
  return rows.map(row => [rank(row), row]).sort(([a], [b]) => a - b).map(([, row]) => row)
}

export const link = (to, text) => html`<a href=${to}>${text}</a>`
export const clusterLink = name => link(url`#/clusters/${name}`, name)
export const serviceLink = name => link(url`#/services/${name}`, name)

// splitComponent returns the kind and the name of a component that is written as KIND:NAME.
export const splitComponent = component => component.split(/:(.*)/s, 2)

// componentLink renders the kind and the name of a component. Clusters and services are links.
export function componentLink(component) {
  const [kind, name] = splitComponent(component)
  return html`${kind} ${kind == 'cluster' ? clusterLink(name) : kind == 'service' ? serviceLink(name) : name}`
}

// joined puts commas between rendered items.
export const joined = items => items?.flatMap((item, i) => (i ? [', ', item] : [item]))

// joinedFirst renders the first items of a list, followed by the number of the remaining items.
export const joinedFirst = (items, render, limit = 8) =>
  items?.length > 0 && joined([...items.slice(0, limit).map(render), ...(items.length > limit ? [`${items.length - limit} more`] : [])])

// quoteArgument quotes an argument for a POSIX shell. It also replaces control characters, because
// an argument may come from the URL of a link, and a terminal acts on a pasted ^C even inside quotes.
const quoteArgument = argument =>
  /^[\w@%+=:,./-]+$/.test(argument) ? argument : `'${tame(String(argument)).replaceAll("'", `'\\''`)}'`

// shell returns a witnessctl command line with the given arguments, and omits the falsy ones.
export const shell = (...args) => ['witnessctl', ...args.flat().filter(Boolean)].map(quoteArgument).join(' ')

// Command renders a command line. The property "on" names the host on which to run the command.
export const Command = ({ on, children }) => html`<code class="command" data-on=${on}>${children}</code>`

// Title renders the heading of a screen with an optional status, and sets the title of the tab.
export function Title({ text, word: status, tone, children }) {
  // A hidden tab receives no updates, so its title must not keep showing a healthy status.
  const title = [!document.hidden && (known.lost ? 'connection lost' : status), text, 'Quorate']
    .filter(Boolean)
    .join(' · ')
  useLayoutEffect(() => {
    document.title = title
  }, [title])
  return html`<div class="row"><h1 tabindex="-1">${text}</h1><span class="lead" role="status">${status && html`<${Mark} word=${status} tone=${tone} />`}</span>${children}</div>`
}

// Section renders the response in the property "of" by passing its body to the child function. If
// the response is missing or is an error, it shows the reason instead. The optional command is the
// witnessctl command that shows the same data.
export const Section = ({ title, of: response, command, tone, children }) => html`
  <section class=${tone && 'toned ' + tone}>
    <h2>${title}</h2>
    ${
      !response
        ? html`<p><small>${
            known.lost ? 'Not loaded, because the connection to the witness was lost.' : 'Loading…'
          }</small></p>`
        : got(response) === undefined
          ? html`<p>${response.body.message ?? response.body.detail}</p>`
          : children(response.body)
    }
    ${command && html`<${Command}>${command}<//>`}
  </section>`

// Table renders rows. columns maps each heading to a function that renders the cell of a row. The
// first column is the row header. A column whose cells are all empty is omitted.
export function Table({ rows, columns, empty, id = (_, i) => i }) {
  if (!rows?.length) return empty && html`<p>${empty}</p>`
  const cells = Object.entries(columns)
    .map(([name, cell]) => [name, rows.map(row => cell(row) || null)])
    .filter(([, values]) => values.some(Boolean))
  return html`<table>
    <thead><tr>${cells.map(([name]) => html`<th scope="col">${name}</th>`)}</tr></thead>
    <tbody>${rows.map(
      (row, rowIndex) =>
        html`<tr key=${id(row, rowIndex)}>${cells.map(([name, values], columnIndex) =>
          columnIndex
            ? html`<td data-label=${name}>${values[rowIndex]}</td>`
            : html`<th scope="row">${values[rowIndex]}</th>`,
        )}</tr>`,
    )}</tbody>
  </table>`
}

// Shortened passes the first rows to its child function, and has a button to show all of them.
export function Shortened({ rows, limit = 50, children }) {
  const [showsAll, setShowsAll] = useState(false)
  return html`${children(showsAll ? rows : rows.slice(0, limit))}${
    rows.length > limit &&
    html`<div class="row">${!showsAll && `Showing ${limit} of ${rows.length}.`}
      <button type="button" onClick=${() => setShowsAll(!showsAll)}>${showsAll ? 'Show fewer' : 'Show all'}</button></div>`
  }`
}

// facts renders an object as a list of labels and values, and omits the empty values.
export const facts = valuesByLabel =>
  html`<dl>${Object.entries(valuesByLabel).map(([name, value]) =>
    value ? html`<div><dt>${name}</dt><dd>${value}</dd></div>` : null,
  )}</dl>`

// rules renders evaluated rules as a table. The result has no color, because the result "no" is
// good news as often as it is bad news.
export const rules = findings =>
  html`<${Table} rows=${findings} columns=${{
    Rule: f => html`<code class="rule">${f.rule}</code>`,
    Result: f => f.verdict,
    'Explanation and inputs': f => html`${f.text}<code class="inputs">${f.inputs}</code>`,
  }} />`

// remedies renders the next steps for an operator. Each step has a text, a command, or both.
export const remedies = steps =>
  steps?.map(
    ({ text, host: on, command: run }) =>
      html`${text && html`<p>${text}</p>`}${run && html`<${Command} on=${on}>${run}<//>`}`,
  )

// span formats a duration that is given in seconds.
export function span(seconds) {
  if (seconds >= 172800) return `${Math.round(seconds / 86400)} days`
  if (seconds >= 7200) return `${Math.round(seconds / 3600)} h`
  if (seconds >= 120) return `${Math.round(seconds / 60)} min`
  if (seconds >= 1 || !seconds) return `${+(seconds || 0).toFixed(1)} s`
  return `${+(seconds * 1000).toPrecision(seconds < 0.1 ? 2 : 3)} ms`
}

// unix converts an RFC 3339 time to seconds since the Unix epoch.
export const unix = time => time && Date.parse(time) / 1000

// amount formats a number with its unit. Bytes are scaled to a decimal unit such as kB or MB.
export function amount(n, unit) {
  if (unit != 'bytes') return `${n} ${unit}`
  const power = Math.min(4, Math.floor(Math.log10(n || 1) / 3))
  return `${+(n / 1000 ** power).toPrecision(3)} ${['B', 'kB', 'MB', 'GB', 'TB'][power]}`
}

// money formats an amount of money. An absent amount is unknown.
export const money = (n, currency) =>
  n == null ? 'unknown' : `${n.toLocaleString('en', { maximumFractionDigits: 2 })} ${currency}`

// moment formats a time in UTC, as the log and witnessctl do.
export const moment = time => (time ? new Date(time).toISOString().slice(0, 19).replace('T', ' ') + ' UTC' : '')

// ago formats the duration since a time. It uses the clock of the witness and not that of the browser.
export const ago = time => span(Math.max(1, Math.round(unix(known.pulse.time) - unix(time))))

// count formats a number followed by a noun in the singular or the plural.
export const count = (n, noun) => `${n} ${noun}${n == 1 ? '' : 's'}`

// person formats the user who requested a change, followed by the reason and the ticket.
export const person = who =>
  who &&
  [who.by || who.principal, who.reason && `: ${who.reason}`, who.ticket && ` (${who.ticket})`].filter(Boolean).join('')
