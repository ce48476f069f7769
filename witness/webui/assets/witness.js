// All that the page has to do with its witness: who is signed in, one stream for what a screen reads, and calls.
import { useLayoutEffect, useState } from './lib/hooks.js'

// known is what every screen may look at. pulse is the witness's last word, with its clocks; heard is when that came.
export const known = { session: null, pulse: null, heard: 0, lost: false, members: [], dialog: null, news: '', redraw() {} }

export function learn(news) {
  Object.assign(known, news)
  known.redraw()
}

// The policy keeps text from becoming markup. These characters could still turn a sentence around, or hide a part of it.
const obeyed = /[\0-\x08\x0b-\x1f\x7f-\x9f\p{Bidi_Control}\p{Zl}\p{Zp}]/gu
export const tame = text => text.replace(obeyed, '\ufffd')
const parse = json => JSON.parse(json, (_, v) => typeof v == 'string' ? tame(v) : v)

// url escapes what is put into a path; query leaves out what is empty.
export const url = (parts, ...names) => String.raw({ raw: parts }, ...names.map(encodeURIComponent))
export function query(path, params) {
  const text = new URLSearchParams(Object.entries(params).filter(([, value]) => value)).toString()
  return text ? `${path}?${text}` : path
}

// call returns the answer to a request, or throws what the witness says against it.
export async function call(method, path, body, headers) {
  let res, answer
  try {
    res = await fetch(path, {
      method, body: body && JSON.stringify(body), signal: AbortSignal.timeout(method == 'GET' ? 5000 : 60000),
      headers: { ...body && { 'Content-Type': 'application/json' }, ...method != 'GET' && { 'Quorate-CSRF': known.session.csrf }, ...headers },
    })
    answer = parse(await res.text() || '{}')
  } catch {
    throw new Error(`The witness is not responding.${method == 'GET' ? '' : ' The request may still have succeeded. Check the result before you retry.'}`)
  }
  if (res.ok) return answer
  if (res.status == 401 || res.status == 403) askWho()
  throw new Error(answer.message || answer.detail || `The witness returned HTTP status ${res.status}.`)
}

export async function askWho() {
  const res = await fetch('/v1/session', { signal: AbortSignal.timeout(5000) }).catch(() => null)
  const text = res?.ok && await res.text().catch(() => '')
  const streamed = signedIn()
  learn(text ? { session: parse(text) } : { lost: true })
  if (text && !(streamed && signedIn())) learn({ lost: false, pulse: null }) // only a stream that goes on says itself when it is back
}

export const signedIn = () => known.session?.access_control_disabled || !!known.session?.name

// may says whether the visitor has a permission for all of some clusters; without any, for everything.
export function may(permission, ...clusters) {
  const given = known.session?.permissions[permission] ?? []
  return given.includes('*') || clusters.length > 0 && clusters.every(name => given.includes(name))
}

// can is may, and a witness that could do it now.
export const can = (...what) => may(...what) && !known.lost && !known.pulse?.read_only

const silence = 6000 // ms without a word, after which the witness counts as lost; it speaks every second

// useLive keeps the answers to some reads, by name: {status, body}, or nothing yet. A read without a path is left out.
// A screen calls it once, for a browser opens only six connections to a host; so a tab that nobody sees gives its own back.
export function useLive(reads) {
  const [answers, setAnswers] = useState({})
  const all = Object.entries({ ...reads, witnesses: '/v1/witnesses' }).filter(([, path]) => path)
  const stream = '/v1/live?' + new URLSearchParams(all.map(([, path]) => ['read', path]))
  useLayoutEffect(() => {
    let source, timer, over
    const close = () => { source?.close(); clearTimeout(timer) }
    const again = async () => {
      close()
      learn({ lost: true })
      await askWho()
      if (!over) timer = setTimeout(open, 1000)
    }
    const open = () => {
      close()
      known.redraw()
      if (document.hidden) return
      source = new EventSource(stream)
      source.onerror = again
      timer = setTimeout(again, silence)
      source.onmessage = ({ data }) => {
        const { read, status, body, ...pulse } = parse(data), name = all.find(([, path]) => path == read)?.[0]
        clearTimeout(timer)
        timer = setTimeout(again, silence)
        if (name == 'witnesses') known.members = body.witnesses ?? []
        else if (name) setAnswers(old => ({ ...old, [name]: { status, body } }))
        learn({ pulse, heard: Date.now(), lost: false })
      }
    }
    open()
    document.addEventListener('visibilitychange', open)
    return () => { over = true; close(); document.removeEventListener('visibilitychange', open) }
  }, [stream])
  return answers
}

// got returns the body of an answer that is no refusal.
export const got = answer => answer?.status == 200 ? answer.body : undefined
