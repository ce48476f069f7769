// Whatever is done on the page is done in one dialog: it asks why, shows the command that does the same, and says what came of it.
import { useLayoutEffect, useRef, useState } from './lib/hooks.js'
import { Command, html, shell } from './parts.js'
import { call, known, learn, query } from './witness.js'

// action is a button for an order, or nothing for somebody who could not give it. An order has:
//   title, text    what it is, and what follows from it
//   command(form)  the words of witnessctl, without those that say who and why
//   send(form, post, preview)  does it, and may return the address of a screen that shows it
//   fields(form, set), preview(form, post), show(preview)  what it asks beyond the reason; what it would do
export const action = (allowed, label, order) => allowed &&
  html`<button type="button" aria-label=${order.title.startsWith(label) ? order.title : null} onClick=${() => learn({ dialog: { label, ...order }, news: '' })}>${label}</button>`

// simple is an order that says nothing but who gives it, and why.
export const simple = (title, text, path, ...command) => ({ title, text, command: () => command, async send(_, post) { await post(path) } })

export const field = (label, attributes) => html`<label class="field">${label}<input ...${attributes} /></label>`

// A header takes bytes and no controls, and the witness reads it as UTF-8.
const bytes = text => String.fromCharCode(...new TextEncoder().encode(text.replace(/\p{Cc}/gu, ' ')))

export function Dialog({ order }) {
  const box = useRef(), [form, setForm] = useState({ reason: '' }), [state, setState] = useState({}), [preview, setPreview] = useState()
  const set = name => ({ target }) => setForm(old => ({ ...old, [name]: target.type == 'checkbox' ? target.checked : target.value }))
  const { reason, by } = form, ticket = form.ticket && { 'Quorate-Ticket': bytes(form.ticket) }
  const post = (path, body, headers) => call('POST', path, { reason, by, ...body }, { ...ticket, ...headers })
  post.remove = path => call('DELETE', query(path, { reason, by }), undefined, ticket)

  useLayoutEffect(() => box.current.showModal(), [])
  useLayoutEffect(() => {
    let current = true
    setPreview()
    setState({})
    order.preview?.(form, post).then(got => current && setPreview(got), ({ message }) => current && setState({ fault: message }))
    return () => { current = false }
  }, [form.to])

  async function submit(event) {
    event.preventDefault()
    if (state.busy || order.preview && !preview) return // nothing is started that was not shown
    setState({ busy: true })
    try {
      const next = await order.send(form, post, preview)
      known.news = `${order.title}: done.`
      box.current.close()
      if (next) location.hash = next
    } catch ({ message }) {
      setState({ fault: message })
    }
  }
  function closed() {
    learn({ dialog: null })
    if (known.news) document.querySelector('h1').focus() // its button may be gone
  }

  return html`<dialog ref=${box} onClose=${closed} aria-labelledby="order"><form onSubmit=${submit}>
    <h2 id="order">${order.title}</h2>
    <p>${order.text}</p>
    ${order.fields?.(form, set)}
    ${order.preview && (preview ? order.show(preview) : !state.fault && html`<p>Loading the preview…</p>`)}
    ${known.session.access_control_disabled && field('Your name', { required: true, autocomplete: 'name', onInput: set('by') })}
    ${field('Reason', { required: true, maxlength: 500, onInput: set('reason') })}
    ${field('Ticket (optional)', { maxlength: 100, onInput: set('ticket') })}
    <small>Equivalent command:</small>
    <${Command}>${shell(order.command(form), form.by && ['--by', form.by], '--reason', form.reason || '…', form.ticket && ['--ticket', form.ticket])}<//>
    <p class="fault" role="alert">${state.fault}</p>
    <div class="row">
      <button class="primary" aria-disabled=${!!(state.busy || order.preview && !preview)}>${state.busy ? 'Working…' : order.label}</button>
      <button type="button" onClick=${() => box.current.close()}>Cancel</button>
    </div>
  </form></dialog>`
}
