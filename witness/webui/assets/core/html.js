// html is the template tag that all components use. It creates Preact elements, and never parses
// an inserted value as markup.

import htm from '../lib/htm.js'
import { h } from '../lib/preact.js'

export const html = htm.bind(h)

// link renders a hyperlink.
export const link = (to, text) => html`<a href=${to}>${text}</a>`

// joinWithCommas puts commas between rendered items.
export const joinWithCommas = items => items?.flatMap((item, i) => (i ? [', ', item] : [item]))

// joinFirst renders the first items of a list, followed by the number of the remaining items.
export function joinFirst(items, render, limit = 8) {
  if (!items?.length) return null
  const remainder = items.length > limit ? [`${items.length - limit} more`] : []
  return joinWithCommas([...items.slice(0, limit).map(item => render(item)), ...remainder])
}
