// This module has the action buttons and the dialog that every action uses. The dialog asks for a
// reason, shows the equivalent witnessctl command, and reports the result.
import { useLayoutEffect, useRef, useState } from './lib/hooks.js'
import { Command, html, shell } from './parts.js'
import { call, known, learn, query } from './witness.js'

// action returns a button that opens the dialog for an operation, or a falsy value if the user is
// not allowed to perform the operation. An operation has these properties:
//   title                      The name of the operation.
//   text                       A description of its consequences.
//   command(form)              Returns the arguments for witnessctl, without --by and --reason.
//   send(form, post, preview)  Performs the operation. It may return the URL of a screen to open.
//   fields(form, set)          Optional. Renders form fields in addition to the reason.
//   preview(form, post)        Optional. Fetches a preview of what the operation would do.
//   show(preview)              Renders that preview.
export const action = (allowed, label, operation) =>
  allowed &&
  html`<button type="button" aria-label=${
    operation.title.startsWith(label) ? operation.title : null
  } onClick=${() => learn({ dialog: { label, ...operation }, news: '' })}>${label}</button>`

// simple returns an operation whose request contains only the user's name and the reason.
export const simple = (title, text, path, ...command) => ({
  title,
  text,
  command: () => command,
  async send(_, post) {
    await post(path)
  },
})

// field renders a labeled input element.
export const field = (label, attributes) => html`<label class="field">${label}<input ...${attributes} /></label>`

// encodeHeaderValue converts text to a string of UTF-8 bytes, which is how the witness decodes
// headers. Control characters are not allowed in a header, so they become spaces.
const encodeHeaderValue = text => String.fromCharCode(...new TextEncoder().encode(text.replace(/\p{Cc}/gu, ' ')))

// Dialog renders the modal form for an operation. See action for the properties of an operation.
export function Dialog({ order: operation }) {
  const dialogRef = useRef()
  const [form, setForm] = useState({ reason: '' })
  const [state, setState] = useState({})
  const [preview, setPreview] = useState()
  const fieldSetter =
    name =>
    ({ target }) =>
      setForm(previous => ({ ...previous, [name]: target.type == 'checkbox' ? target.checked : target.value }))
  const { reason, by } = form
  const ticket = form.ticket && { 'Quorate-Ticket': encodeHeaderValue(form.ticket) }
  const post = (path, body, headers) => call('POST', path, { reason, by, ...body }, { ...ticket, ...headers })
  post.remove = path => call('DELETE', query(path, { reason, by }), undefined, ticket)

  useLayoutEffect(() => dialogRef.current.showModal(), [])
  useLayoutEffect(() => {
    let isCurrent = true
    setPreview()
    setState({})
    operation.preview?.(form, post).then(
      result => isCurrent && setPreview(result),
      ({ message }) => isCurrent && setState({ fault: message }),
    )
    return () => {
      isCurrent = false
    }
  }, [form.to])

  // An operation that has a preview must not start before the user has seen that preview.
  const isPreviewMissing = operation.preview && !preview
  const isSubmitBlocked = state.busy || isPreviewMissing

  async function submit(event) {
    event.preventDefault()
    if (isSubmitBlocked) return
    setState({ busy: true })
    try {
      const nextURL = await operation.send(form, post, preview)
      known.news = `${operation.title}: done.`
      dialogRef.current.close()
      if (nextURL) location.hash = nextURL
    } catch ({ message }) {
      setState({ fault: message })
    }
  }
  function handleClose() {
    learn({ dialog: null })
    // After a successful operation, the button that opened the dialog may no longer exist.
    if (known.news) document.querySelector('h1').focus()
  }

  return html`<dialog ref=${dialogRef} onClose=${handleClose} aria-labelledby="order"><form onSubmit=${submit}>
    <h2 id="order">${operation.title}</h2>
    <p>${operation.text}</p>
    ${operation.fields?.(form, fieldSetter)}
    ${operation.preview && (preview ? operation.show(preview) : !state.fault && html`<p>Loading the preview…</p>`)}
    ${
      known.session.access_control_disabled &&
      field('Your name', { required: true, autocomplete: 'name', onInput: fieldSetter('by') })
    }
    ${field('Reason', { required: true, maxlength: 500, onInput: fieldSetter('reason') })}
    ${field('Ticket (optional)', { maxlength: 100, onInput: fieldSetter('ticket') })}
    <small>Equivalent command:</small>
    <${Command}>${shell(
      operation.command(form),
      form.by && ['--by', form.by],
      '--reason',
      form.reason || '…',
      form.ticket && ['--ticket', form.ticket],
    )}<//>
    <p class="fault" role="alert">${state.fault}</p>
    <div class="row">
      <button class="primary" aria-disabled=${!!isSubmitBlocked}>${state.busy ? 'Working…' : operation.label}</button>
      <button type="button" onClick=${() => dialogRef.current.close()}>Cancel</button>
    </div>
  </form></dialog>`
}
