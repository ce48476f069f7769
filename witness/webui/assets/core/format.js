// This module formats times, amounts and command lines.

import { replaceControlCharacters } from './api.js'
import { store } from './store.js'

// formatDuration formats a duration that is given in seconds.
export function formatDuration(seconds) {
  if (seconds >= 172800) return `${Math.round(seconds / 86400)} days`
  if (seconds >= 7200) return `${Math.round(seconds / 3600)} h`
  if (seconds >= 120) return `${Math.round(seconds / 60)} min`
  if (seconds >= 1 || !seconds) return `${+(seconds || 0).toFixed(1)} s`
  return `${+(seconds * 1000).toPrecision(seconds < 0.1 ? 2 : 3)} ms`
}

// toUnixSeconds converts an RFC 3339 time to seconds since the Unix epoch.
export const toUnixSeconds = time => time && Date.parse(time) / 1000

// formatAmount formats a number with its unit. Bytes are scaled to a decimal unit such as kB or MB.
export function formatAmount(n, unit) {
  if (unit === 'positions') return `${n.toLocaleString('en')} ${n === 1 ? 'position' : unit}`
  if (unit !== 'bytes') return `${n} ${unit}`
  const power = Math.min(4, Math.floor(Math.log10(n || 1) / 3))
  return `${+(n / 1000 ** power).toPrecision(3)} ${['B', 'kB', 'MB', 'GB', 'TB'][power]}`
}

// formatMoney formats an amount of money. An absent amount is unknown.
export const formatMoney = (n, currency) =>
  n == null ? 'unknown' : `${n.toLocaleString('en', { maximumFractionDigits: 2 })} ${currency}`

// formatTime formats a time in UTC, as the log and witnessctl do.
export const formatTime = time => (time ? `${new Date(time).toISOString().slice(0, 19).replace('T', ' ')} UTC` : '')

// formatAge formats the duration since a time, by the clock of the witness and not of the browser.
export const formatAge = time =>
  formatDuration(Math.max(1, Math.round(toUnixSeconds(store.meta.time) - toUnixSeconds(time))))

// formatCount formats a number followed by a noun in the singular or the plural.
export const formatCount = (n, noun, plural = `${noun}s`) => `${n} ${n === 1 ? noun : plural}`

// formatRequester formats the user who requested a change, followed by the reason and the ticket.
export const formatRequester = who =>
  who &&
  [who.by || who.principal, who.reason && `: ${who.reason}`, who.ticket && ` (${who.ticket})`].filter(Boolean).join('')

// formatObjectives formats an RTO and an RPO in seconds, and omits those that are not set.
export const formatObjectives = ({ rto, rpo }) =>
  [rto != null && `RTO ${formatDuration(rto)}`, rpo != null && `RPO ${formatDuration(rpo)}`]
    .filter(Boolean)
    .map(text => text.replaceAll(' ', '\xa0'))
    .join(', ')

// capitalize starts a heading or a label with a capital letter.
export const capitalize = text => text.charAt(0).toUpperCase() + text.slice(1)

// startsWithName matches a sentence whose first word is probably the name of a host or a cluster.
const startsWithName = /^([a-z]*[^a-z ,:]|\S+ (is|was|has|may|can|cannot|will|would|runs)\b)/

// toSentenceCase capitalizes a message from the witness, unless that would change a name.
export const toSentenceCase = text => (startsWithName.test(text) ? text : capitalize(text))

// splitSummary splits a message from the witness into its first sentence, which states the impact,
// and the remainder, which can contain raw errors.
export function splitSummary(text = '') {
  const [, summary, details] = text.match(/^(.*?)(?:\.\s+(.*)|\.?)$/s)
  return { summary: `${summary}.`, details }
}

// quoteArgument quotes an argument for a POSIX shell. It also replaces control characters, because
// an argument may come from the URL of a link, and a terminal acts on a pasted ^C even inside quotes.
const quoteArgument = argument =>
  /^[\w@%+=:,./-]+$/.test(argument)
    ? argument
    : `'${replaceControlCharacters(String(argument)).replaceAll("'", `'\\''`)}'`

// commandLine returns a witnessctl command line with the given arguments, and omits the falsy ones.
export const commandLine = (...args) => ['witnessctl', ...args.flat().filter(Boolean)].map(quoteArgument).join(' ')
