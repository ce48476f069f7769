// This module handles all communication with the witness: the session of the signed-in user, the
// event stream that delivers the data of a screen, and API requests.
import { useLayoutEffect, useState } from './lib/hooks.js'

// known is the state that all screens share:
//   session  The response to GET /v1/session.
//   pulse    The metadata of the latest stream message, including the clocks of the witness.
//   heard    The browser's time, in milliseconds, at which that message arrived.
//   lost     Whether the connection to the witness is lost.
//   members  The witnesses of the witness cluster.
//   dialog   The operation whose dialog is open (see action.js).
//   news     The status message about the last operation.
//   redraw   A function that renders the web UI again.
export const known = {
  session: null,
  pulse: null,
  heard: 0,
  lost: false,
  members: [],
  dialog: null,
  news: '',
  redraw() {},
}

// learn updates the shared state and renders the web UI again.
export function learn(changes) {
  Object.assign(known, changes)
  known.redraw()
}

// The content security policy prevents text from becoming markup. Control characters could still
// reverse the direction of a sentence or hide part of it.
const controlCharacters = /[\0-\x08\x0b-\x1f\x7f-\x9f\p{Bidi_Control}\p{Zl}\p{Zp}]/gu

// tame replaces each of those control characters with the Unicode replacement character.
export const tame = text => text.replace(controlCharacters, '\ufffd')
const parseAndSanitize = json => JSON.parse(json, (_, v) => (typeof v == 'string' ? tame(v) : v))

// url is a template tag that escapes the values that are inserted into a path.
export const url = (parts, ...names) => String.raw({ raw: parts }, ...names.map(encodeURIComponent))

// query appends query parameters to a path, and omits the empty ones.
export function query(path, params) {
  const text = new URLSearchParams(Object.entries(params).filter(([, value]) => value)).toString()
  return text ? `${path}?${text}` : path
}

// call sends an API request and returns the parsed response. If the request fails, it throws an
// Error with the message from the witness.
export async function call(method, path, body, headers) {
  let res
  let result
  try {
    res = await fetch(path, {
      method,
      body: body && JSON.stringify(body),
      signal: AbortSignal.timeout(method == 'GET' ? 5000 : 60000),
      headers: {
        ...(body && { 'Content-Type': 'application/json' }),
        ...(method != 'GET' && { 'Quorate-CSRF': known.session.csrf }),
        ...headers,
      },
    })
    result = parseAndSanitize((await res.text()) || '{}')
  } catch {
    throw new Error(
      `The witness is not responding.${method == 'GET' ? '' : ' The request may still have succeeded. Check the result before you retry.'}`,
    )
  }
  if (res.ok) return result
  if (res.status == 401 || res.status == 403) askWho()
  throw new Error(result.message || result.detail || `The witness returned HTTP status ${res.status}.`)
}

// askWho fetches the session of the current user, and updates the shared state.
export async function askWho() {
  const res = await fetch('/v1/session', { signal: AbortSignal.timeout(5000) }).catch(() => null)
  const text = res?.ok && (await res.text().catch(() => ''))
  const wasSignedIn = signedIn()
  learn(text ? { session: parseAndSanitize(text) } : { lost: true })
  // If the user stays signed in, the event stream continues, and clears the flag "lost" when it has
  // reconnected. Otherwise the flag must be cleared here.
  if (text && !(wasSignedIn && signedIn())) learn({ lost: false, pulse: null })
}

export const signedIn = () => known.session?.access_control_disabled || !!known.session?.name

// may reports whether the user has a permission for all of the given clusters. If no cluster is
// given, the user must have the permission globally.
export function may(permission, ...clusters) {
  const permittedClusters = known.session?.permissions[permission] ?? []
  return (
    permittedClusters.includes('*') || (clusters.length > 0 && clusters.every(name => permittedClusters.includes(name)))
  )
}

// can reports whether the user has a permission (see may) and the witness can accept changes now.
export const can = (...args) => may(...args) && !known.lost && !known.pulse?.read_only

// The connection counts as lost after this many milliseconds without a message. The witness sends a
// message every second.
const streamTimeoutMs = 6000

// useLive keeps the responses to several GET requests up to date over one event stream. reads maps
// names to paths, and entries without a path are skipped. The result maps each name to
// {status, body}, or to undefined until the first response arrives.
//
// A browser opens only six connections to a host. A screen must therefore call useLive only once,
// and a hidden tab closes its stream.
export function useLive(reads) {
  const [responses, setResponses] = useState({})
  const requests = Object.entries({ ...reads, witnesses: '/v1/witnesses' }).filter(([, path]) => path)
  const streamURL = '/v1/live?' + new URLSearchParams(requests.map(([, path]) => ['read', path]))
  useLayoutEffect(() => {
    let source
    let timer
    let isUnmounted
    const close = () => {
      source?.close()
      clearTimeout(timer)
    }
    const reconnect = async () => {
      close()
      learn({ lost: true })
      await askWho()
      if (!isUnmounted) timer = setTimeout(open, 1000)
    }
    const open = () => {
      close()
      known.redraw()
      if (document.hidden) return
      source = new EventSource(streamURL)
      source.onerror = reconnect
      timer = setTimeout(reconnect, streamTimeoutMs)
      source.onmessage = ({ data }) => {
        const { read, status, body, ...pulse } = parseAndSanitize(data)
        const name = requests.find(([, path]) => path == read)?.[0]
        clearTimeout(timer)
        timer = setTimeout(reconnect, streamTimeoutMs)
        if (name == 'witnesses') known.members = body.witnesses ?? []
        else if (name) setResponses(old => ({ ...old, [name]: { status, body } }))
        learn({ pulse, heard: Date.now(), lost: false })
      }
    }
    open()
    document.addEventListener('visibilitychange', open)
    return () => {
      isUnmounted = true
      close()
      document.removeEventListener('visibilitychange', open)
    }
  }, [streamURL])
  return responses
}

// fetchResponse returns {status, body} for a GET request. The status is 0 if the witness has not
// responded within a minute, which is enough for the slowest analysis.
async function fetchResponse(path, signal) {
  try {
    const res = await fetch(path, { signal: AbortSignal.any([signal, AbortSignal.timeout(60000)]) })
    return { status: res.status, body: parseAndSanitize(await res.text()) }
  } catch {
    return { status: 0, body: { message: 'Not loaded, because the witness did not respond.' } }
  }
}

// usePolled is like useLive, for the requests that the event stream does not accept or that could
// delay it. It repeats them after the given number of seconds, and after each operation. A failed
// request replaces the previous response, so that old data never appears to be current.
//
// The screen must also call useLive, which notices a lost connection and the end of the session.
export function usePolled(reads, seconds = 10) {
  const [responsesByPath, setResponsesByPath] = useState({})
  const paths = Object.values(reads).filter(Boolean)
  const isPaused = known.lost || document.hidden
  // Responses from before a pause, or from an earlier use of the same path, may be very old.
  useLayoutEffect(() => {
    if (!isPaused) setResponsesByPath({})
  }, [paths.join(' '), isPaused])
  useLayoutEffect(() => {
    if (isPaused) return
    const controller = new AbortController()
    let timer
    // The requests are sent one at a time, so that they occupy only one connection.
    async function poll(duePaths) {
      const allowedPaths = []
      for (const path of duePaths) {
        const response = await fetchResponse(path, controller.signal)
        if (controller.signal.aborted) return
        setResponsesByPath(old => ({ ...old, [path]: response }))
        // A denied request is not repeated, because the witness counts each denial against the user.
        if (response.status != 401 && response.status != 403) allowedPaths.push(path)
      }
      timer = setTimeout(poll, seconds * 1000, allowedPaths)
    }
    poll(paths)
    return () => {
      controller.abort()
      clearTimeout(timer)
    }
  }, [paths.join(' '), isPaused, known.news])
  return Object.fromEntries(Object.entries(reads).map(([name, path]) => [name, responsesByPath[path]]))
}

// got returns the body of a successful response, or undefined for any other response.
export const got = response => (response?.status == 200 ? response.body : undefined)
