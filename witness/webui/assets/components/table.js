// This module has tables, and lists that can be searched, filtered and paged.

import { html } from '../core/html.js'
import { setParams } from '../core/router.js'
import { useState } from '../lib/hooks.js'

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

// SearchField is a search box whose text is the URL parameter "q".
export const SearchField = ({ params }) => html`
  <label>Search<input type="search" maxlength="63" autocapitalize="none" value=${params.get('q') ?? ''}
    onInput=${event => setParams({ q: event.target.value, offset: null })} /></label>`

// FilterSelect is a drop-down list whose selection is the URL parameter with the given name.
export function FilterSelect({ params, name, label, values }) {
  const selected = params.get(name) ?? ''
  // The selected value stays in the list when its last row disappears.
  const options = [...new Set([...values, selected])].filter(Boolean)
  return html`<label>${label}<select value=${selected}
    onChange=${event => setParams({ [name]: event.target.value, offset: null })}>
    <option value="">All</option>${options.map(value => html`<option key=${value} value=${value}>${value}</option>`)}
  </select></label>`
}

// Filters groups the search box and the filters of a list.
export const Filters = ({ children }) =>
  html`<form class="filters" role="search" onSubmit=${event => event.preventDefault()}>${children}</form>`

// offsetOf returns the number of rows before the current page.
export const offsetOf = params => Math.max(0, Number.parseInt(params.get('offset'), 10) || 0)

// Pager shows the position in a list, and changes the URL parameter "offset".
export function Pager({ offset, pageSize, total }) {
  if (total <= pageSize && offset === 0) return null
  const last = Math.min(offset + pageSize, total)
  // A disabled button would lose the keyboard focus on the last page.
  const renderButton = (text, isEnabled, newOffset) =>
    html`<button type="button" aria-disabled=${!isEnabled}
      onClick=${() => isEnabled && setParams({ offset: Math.max(0, newOffset) })}>${text}</button>`
  return html`<div class="row pager">
    ${renderButton('Previous', offset > 0, Math.min(offset, total) - pageSize)}
    <span role="status">${Math.min(offset + 1, last)} to ${last} of ${total}</span>
    ${renderButton('Next', last < total, offset + pageSize)}
  </div>`
}

// FilteredList renders a search box, filters and a pager around the rows that match. Its state is in
// the URL, so that a view can be shared as a link.
//
// searchText(row) returns the strings to search. filters maps each label to a function that returns
// the value of a row, or a list of values. The child function renders one page of rows.
export function FilteredList({ params, rows, searchText, filters = {}, empty, pageSize = 50, children }) {
  if (!rows.length) return empty && html`<p>${empty}</p>`
  const selects = Object.entries(filters).map(([label, read]) => ({
    label,
    name: label.toLowerCase().replaceAll(' ', '-'),
    valuesOf: row => [read(row)].flat(),
  }))
  const words = (params.get('q') ?? '').toLowerCase().split(/\s+/).filter(Boolean)
  const matches = rows.filter(row => {
    const text = words.length ? searchText(row).flat().join(' ').toLowerCase() : ''
    const passesFilters = selects.every(s => !params.get(s.name) || s.valuesOf(row).includes(params.get(s.name)))
    return passesFilters && words.every(word => text.includes(word))
  })
  const offset = offsetOf(params) < matches.length ? offsetOf(params) : 0
  return html`
    <${Filters}>
      <${SearchField} params=${params} />
      ${selects.map(
        ({ label, name, valuesOf }) => html`<${FilterSelect} key=${name} params=${params} name=${name} label=${label}
          values=${[...new Set(rows.flatMap(valuesOf))].sort()} />`,
      )}
    <//>
    ${matches.length ? children(matches.slice(offset, offset + pageSize)) : html`<p role="status">Nothing matches the filter.</p>`}
    <${Pager} offset=${offset} pageSize=${pageSize} total=${matches.length} />`
}
