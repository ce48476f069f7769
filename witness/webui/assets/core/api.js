// This module sends requests to the HTTP API of the witness.

import { isSignedIn, store, updateStore } from './store.js'

// The content security policy prevents text from becoming markup. Control characters could still
// reverse the direction of a sentence or hide part of it.
// biome-ignore lint/suspicious/noControlCharactersInRegex: Finding them is the purpose.
const controlCharacters = /[\0-\x08\x0b-\x1f\x7f-\x9f\p{Bidi_Control}\p{Zl}\p{Zp}]/gu

// replaceControlCharacters replaces each of those control characters with the Unicode replacement character.
export const replaceControlCharacters = text => text.replace(controlCharacters, '\ufffd')

// parseAndSanitize parses JSON, and replaces the control characters in its strings.
export const parseAndSanitize = json =>
  JSON.parse(json, (_, v) => (typeof v === 'string' ? replaceControlCharacters(v) : v))

// url is a template tag that escapes the values that are inserted into a path.
export const url = (parts, ...names) => String.raw({ raw: parts }, ...names.map(encodeURIComponent))

// withQuery appends query parameters to a path, and omits the empty ones.
export function withQuery(path, params) {
  const text = new URLSearchParams(Object.entries(params).filter(([, value]) => value)).toString()
  return text ? `${path}?${text}` : path
}

// sendRequest sends an API request and returns the parsed response. If the request fails, it throws
// an Error with the message from the witness.
export async function sendRequest(method, path, body, headers) {
  let res
  let result
  try {
    res = await fetch(path, {
      method,
      body: body && JSON.stringify(body),
      signal: AbortSignal.timeout(method === 'GET' ? 5000 : 60000),
      headers: {
        ...(body && { 'Content-Type': 'application/json' }),
        ...(method !== 'GET' && { 'Quorate-CSRF': store.session.csrf }),
        ...headers,
      },
    })
    result = parseAndSanitize((await res.text()) || '{}')
  } catch {
    throw new Error(
      `The witness is not responding.${method === 'GET' ? '' : ' The request may still have succeeded. Check the result before you retry.'}`,
    )
  }
  if (res.ok) return result
  if (res.status === 401 || res.status === 403) refreshSession()
  throw new Error(result.message || result.detail || `The witness returned HTTP status ${res.status}.`)
}

// refreshSession fetches the session of the current user, and updates the shared state.
export async function refreshSession() {
  const res = await fetch('/v1/session', { signal: AbortSignal.timeout(5000) }).catch(() => null)
  // An invalid response must not throw, because that would end the attempts to reconnect.
  const session =
    res?.ok &&
    (await res
      .text()
      .then(parseAndSanitize)
      .catch(() => null))
  const wasSignedIn = isSignedIn()
  updateStore(session ? { session } : { isDisconnected: true })
  // If the user stays signed in, the event stream continues, and clears isDisconnected when it has
  // reconnected. Otherwise the flag must be cleared here.
  if (session && !(wasSignedIn && isSignedIn())) updateStore({ isDisconnected: false, meta: null })
}
