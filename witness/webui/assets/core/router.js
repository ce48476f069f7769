// This module reads and changes the URL fragment, which has the form #/path?parameters.

import { replaceControlCharacters } from './api.js'
import { store } from './store.js'

// currentRoute returns the path and the parameters of the URL fragment.
export function currentRoute() {
  const [path, search] = location.hash.slice(1).split(/\?(.*)/s)
  return { path, params: new URLSearchParams(search) }
}

// setParams changes parameters in the URL, and removes those with an empty value. It replaces the
// history entry, so that the Back button does not repeat every keystroke of a search.
export function setParams(changes) {
  const { path, params } = currentRoute()
  for (const [name, value] of Object.entries(changes)) {
    if (value) params.set(name, value)
    else params.delete(name)
  }
  history.replaceState(null, '', params.size ? `#${path}?${params}` : `#${path}`)
  store.redraw()
}

const loseQuery = components => new URLSearchParams(components.map(component => ['lose', component]))

// lostComponents returns the components whose failure the URL asks to simulate, as KIND:NAME.
export const lostComponents = params => [...new Set(params.getAll('lose').map(replaceControlCharacters))]

// whatIfURL returns the URL of the screen that predicts the loss of the given components.
export const whatIfURL = components => `#/whatif?${loseQuery(components)}`

// whatIfPath returns the API path of that prediction.
export const whatIfPath = components => `/v1/whatif?${loseQuery(components)}`
