// This module keeps the data of a screen up to date, by an event stream or by polling.

import { useLayoutEffect, useState } from '../lib/hooks.js'
import { parseAndSanitize, refreshSession } from './api.js'
import { store, updateStore } from './store.js'

// The connection counts as lost after this many milliseconds without a message. The witness sends a
// message every second.
const streamTimeoutMs = 6000
// A silent stream is replaced after a time that doubles with each silent attempt, up to this limit. With
// a fixed time, an overloaded witness or browser could never deliver the first message.
const maxSilenceMs = 48000
const witnessesPath = '/v1/witnesses'

// useLive keeps the responses to several GET requests up to date over one event stream. reads maps
// names to paths, and entries without a path are skipped. The result maps each name to
// {status, body}, or to undefined until the first response arrives.
//
// A browser opens only six connections to a host. A screen must therefore call useLive only once,
// and a hidden tab closes its stream.
export function useLive(reads) {
  const [responsesByPath, setResponsesByPath] = useState({})
  const paths = [...Object.values(reads).filter(Boolean), witnessesPath]
  const streamURL = `/v1/live?${new URLSearchParams(paths.map(path => ['read', path]))}`
  useLayoutEffect(() => {
    let source
    let timer
    let allowedSilenceMs = streamTimeoutMs
    let closeCount = 0
    const close = () => {
      closeCount++
      source?.close()
      clearTimeout(timer)
    }
    const reconnect = async () => {
      close()
      updateStore({ isDisconnected: true })
      const countBefore = closeCount
      await refreshSession()
      // In the meantime, the user may have left the screen, or the stream may have been opened again.
      if (closeCount === countBefore) timer = setTimeout(open, 1000)
    }
    const handleSilence = () => {
      updateStore({ isDisconnected: true })
      timer = setTimeout(reconnect, allowedSilenceMs - streamTimeoutMs)
      allowedSilenceMs = Math.min(2 * allowedSilenceMs, maxSilenceMs)
    }
    const open = () => {
      close()
      store.redraw()
      if (document.hidden) return
      source = new EventSource(streamURL)
      source.onerror = reconnect
      timer = setTimeout(handleSilence, streamTimeoutMs)
      source.onmessage = ({ data }) => {
        const { read, status, body, ...meta } = parseAndSanitize(data)
        clearTimeout(timer)
        timer = setTimeout(handleSilence, streamTimeoutMs)
        allowedSilenceMs = streamTimeoutMs
        if (read === witnessesPath) store.witnesses = body.witnesses ?? []
        else if (read) setResponsesByPath(old => ({ ...old, [read]: { status, body } }))
        updateStore({ meta, receivedAt: Date.now(), isDisconnected: false, isResuming: false })
      }
    }
    // A hidden tab receives nothing, so its data is outdated until the stream delivers again.
    const handleVisibility = () => {
      store.isResuming = true
      open()
    }
    // The response to an earlier filter must not reappear when that filter is selected again.
    setResponsesByPath(old => Object.fromEntries(paths.map(path => [path, old[path]])))
    open()
    document.addEventListener('visibilitychange', handleVisibility)
    return () => {
      close()
      document.removeEventListener('visibilitychange', handleVisibility)
    }
  }, [streamURL])
  return Object.fromEntries(Object.entries(reads).map(([name, path]) => [name, responsesByPath[path]]))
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
  const isPaused = store.isDisconnected || document.hidden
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
        if (response.status !== 401 && response.status !== 403) allowedPaths.push(path)
      }
      timer = setTimeout(poll, seconds * 1000, allowedPaths)
    }
    poll(paths)
    return () => {
      controller.abort()
      clearTimeout(timer)
    }
  }, [paths.join(' '), isPaused, store.notice])
  return Object.fromEntries(Object.entries(reads).map(([name, path]) => [name, responsesByPath[path]]))
}

// bodyOf returns the body of a successful response, or undefined for any other response.
export const bodyOf = response => (response?.status === 200 ? response.body : undefined)
