// What all screens are made of: marks, sections, tables, and the words for times and sizes.
import { h } from './lib/preact.js'
import { useLayoutEffect } from './lib/hooks.js'
import htm from './lib/htm.js'
import { got, known, tame, url } from './witness.js'

export const html = htm.bind(h)

// Each tone has a shape of its own, and stands beside a word: no colour says anything alone.
const ring = 'M8 1.5a6.5 6.5 0 1 0 .01 0'
const tones = {
  good: [ring + 'M5 8.2l2.2 2.2L11 6', 'protected automatic completed done passed tested met yes up ready alive resolved signed'],
  warn: ['M8 1.8 15 14H1zM8 6.5v3M8 11.8v.01', 'partial manual assumed untested not-measured unprotected suspect warning warn passive wait waiting paused overridden aborted rolled-back missed ineligible disabled'],
  bad: ['M2 2h12v12H2zM5.5 5.5l5 5m0-5-5 5', 'failover down critical alert failed stopped blocked refused wrong unreachable none fenced lost'],
  busy: ['M3 2.5 13.5 8 3 13.5z', 'switchover running undoing'],
  idle: [ring, ''],
}
export const toneOf = word => Object.keys(tones).find(tone => tones[tone][1].split(' ').includes(word)) ?? 'idle'

export const Mark = ({ word, tone = toneOf(word), children }) =>
  html`<span class="mark ${tone}"><svg viewBox="0 0 16 16" aria-hidden="true"><path d=${tones[tone][0]} /></svg>${children ?? word}</span>`
export const mark = word => html`<${Mark} word=${word} />`

export const link = (to, text) => html`<a href=${to}>${text}</a>`
export const clusterLink = name => link(url`#/clusters/${name}`, name)
export const joined = items => items?.flatMap((item, i) => i ? [', ', item] : [item])

// shell quotes the words of a command for a POSIX shell, and leaves out those that are absent. A word may come from the address
// of a link, and a terminal that it is pasted into obeys ^C between quotes too.
const quote = word => /^[\w@%+=:,./-]+$/.test(word) ? word : `'${tame(String(word)).replaceAll("'", `'\\''`)}'`
export const shell = (...words) => ['witnessctl', ...words.flat().filter(Boolean)].map(quote).join(' ')
export const Command = ({ on, children }) => html`<code class="command" data-on=${on}>${children}</code>`

// Title begins a screen, and names the tab.
export function Title({ text, word, children }) {
  // A tab that nobody sees has no stream, and must not go on saying that all is well.
  const title = [!document.hidden && (known.lost ? 'connection lost' : word), text, 'Quorate'].filter(Boolean).join(' · ')
  useLayoutEffect(() => { document.title = title }, [title])
  return html`<div class="row"><h1 tabindex="-1">${text}</h1><span class="lead" role="status">${word && mark(word)}</span>${children}</div>`
}

// Section shows what its function makes of an answer, or why there is none, and the command that shows the same.
export const Section = ({ title, of, command, tone, children }) => html`
  <section class=${tone && 'toned ' + tone}>
    <h2>${title}</h2>
    ${!of ? html`<p><small>${known.lost ? 'Not loaded, because the connection to the witness was lost.' : 'Loading…'}</small></p>` : got(of) === undefined ? html`<p>${of.body.message ?? of.body.detail}</p>` : children(of.body)}
    ${command && html`<${Command}>${command}<//>`}
  </section>`

// Table has a function for each column, by its heading; the first names the row. A column that is empty throughout is left out.
export function Table({ rows, columns, empty, id = (_, i) => i }) {
  if (!rows?.length) return empty && html`<p>${empty}</p>`
  const cells = Object.entries(columns).map(([name, cell]) => [name, rows.map(row => cell(row) || null)]).filter(([, all]) => all.some(Boolean))
  return html`<table>
    <thead><tr>${cells.map(([name]) => html`<th scope="col">${name}</th>`)}</tr></thead>
    <tbody>${rows.map((row, r) => html`<tr key=${id(row, r)}>${cells.map(([name, all], c) =>
      c ? html`<td data-label=${name}>${all[r]}</td>` : html`<th scope="row">${all[r]}</th>`)}</tr>`)}</tbody>
  </table>`
}

export const facts = all => html`<dl>${Object.entries(all).map(([name, value]) => value ? html`<div><dt>${name}</dt><dd>${value}</dd></div>` : null)}</dl>`

// A rule's "no" is as often good news as bad, so it has no tone.
export const rules = findings => html`<${Table} rows=${findings} columns=${{
  Rule: f => html`<code class="rule">${f.rule}</code>`, Result: f => f.verdict,
  'Explanation and inputs': f => html`${f.text}<code class="inputs">${f.inputs}</code>`,
}} />`

export const remedies = steps => steps?.map(({ text, host: on, command: run }) => html`${text && html`<p>${text}</p>`}${run && html`<${Command} on=${on}>${run}<//>`}`)

// span formats a number of seconds.
export function span(s) {
  if (s >= 172800) return `${Math.round(s / 86400)} days`
  if (s >= 7200) return `${Math.round(s / 3600)} h`
  if (s >= 120) return `${Math.round(s / 60)} min`
  if (s >= 1 || !s) return `${+(s || 0).toFixed(1)} s`
  return `${+(s * 1000).toPrecision(s < 0.1 ? 2 : 3)} ms`
}
export const unix = time => time && Date.parse(time) / 1000 // It converts RFC 3339 to seconds.

export function amount(n, unit) {
  if (unit != 'bytes') return `${n} ${unit}`
  const power = Math.min(4, Math.floor(Math.log10(n || 1) / 3))
  return `${+(n / 1000 ** power).toPrecision(3)} ${['B', 'kB', 'MB', 'GB', 'TB'][power]}`
}

// Moments are in UTC, as in the log and on the command line; how long ago is by the witness's clock, not the visitor's.
export const moment = time => time ? new Date(time).toISOString().slice(0, 19).replace('T', ' ') + ' UTC' : ''
export const ago = time => span(Math.max(1, Math.round(unix(known.pulse.time) - unix(time))))
export const count = (n, thing) => `${n} ${thing}${n == 1 ? '' : 's'}`
export const person = who => who && [who.by || who.principal, who.reason && `: ${who.reason}`, who.ticket && ` (${who.ticket})`].filter(Boolean).join('')
