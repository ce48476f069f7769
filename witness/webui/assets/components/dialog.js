// This module has the action buttons and the dialog that every action uses. The dialog asks for a
// reason, shows the equivalent witnessctl command, and reports the result.

import { sendRequest, withQuery } from '../core/api.js'
import { commandLine } from '../core/format.js'
import { html } from '../core/html.js'
import { store, updateStore } from '../core/store.js'
import { useLayoutEffect, useRef, useState } from '../lib/hooks.js'
import { Command } from './layout.js'

// actionButton returns a button that opens the dialog for an operation, or a falsy value if the user
// is not allowed to perform the operation. An operation has these properties:
//   title                      The name of the operation.
//   text                       A description of its consequences.
//   command(form)              Returns the arguments for witnessctl, without --by and --reason.
//   commands(form)             Replaces command if the operation needs several commands.
//   send(form, post, preview)  Performs the operation. It may return the URL of a screen that
//                              shows the progress.
//   fields(form, set)          Optional. Renders form fields in addition to the reason.
//   preview(form, post)        Optional. Fetches a preview of what the operation would do.
//   show(preview)              Renders that preview.
//   isDestructive              Optional. Marks an operation that can power a host off or lose data.
export const actionButton = (allowed, label, operation, className) =>
  allowed &&
  html`<button type="button" class=${className} aria-label=${
    operation.title.startsWith(label) ? operation.title : null
  } onClick=${() => updateStore({ dialog: { label, ...operation }, notice: '' })}>${label}</button>`

// simpleOperation returns an operation whose request contains only the user's name and the reason.
export const simpleOperation = (title, text, path, ...command) => ({
  title,
  text,
  command: () => command,
  async send(_, post) {
    await post(path)
  },
})

// renderField renders a labeled input element.
export const renderField = (label, attributes) => html`<label class="field">${label}<input ...${attributes} /></label>`

// encodeHeaderValue converts text to a string of UTF-8 bytes, which is how the witness decodes
// headers. Control characters are not allowed in a header, so they become spaces.
const encodeHeaderValue = text => String.fromCharCode(...new TextEncoder().encode(text.replace(/\p{Cc}/gu, ' ')))

// Dialog renders the modal form for an operation. See actionButton for the properties of an operation.
export function Dialog({ operation }) {
  const dialogRef = useRef()
  const [form, setForm] = useState({ reason: '' })
  const [state, setState] = useState({})
  const [preview, setPreview] = useState()
  const fieldSetter =
    name =>
    ({ target }) =>
      setForm(previous => ({ ...previous, [name]: target.type === 'checkbox' ? target.checked : target.value }))
  const { reason, by } = form
  const ticket = form.ticket && { 'Quorate-Ticket': encodeHeaderValue(form.ticket) }
  const post = (path, body, headers) => sendRequest('POST', path, { reason, by, ...body }, { ...ticket, ...headers })
  post.remove = path => sendRequest('DELETE', withQuery(path, { reason, by }), undefined, ticket)

  useLayoutEffect(() => dialogRef.current.showModal(), [])
  useLayoutEffect(() => {
    let isCurrent = true
    setPreview()
    setState({})
    operation.preview?.(form, post).then(
      result => isCurrent && setPreview(result),
      ({ message }) => isCurrent && setState({ error: message }),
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
      // An operation with a progress screen has only been accepted, and may still fail.
      store.notice = nextURL ? '' : `${operation.title}: done.`
      dialogRef.current.close()
      if (nextURL) location.hash = nextURL
    } catch ({ message }) {
      setState({ error: message })
    }
  }
  function handleClose() {
    updateStore({ dialog: null })
    // After a successful operation, the button that opened the dialog may no longer exist.
    if (store.notice) document.querySelector('h1').focus()
  }

  const commonArguments = [
    ...(by ? ['--by', by] : []),
    ...['--reason', reason || '…'],
    ...(form.ticket ? ['--ticket', form.ticket] : []),
  ]

  return html`<dialog ref=${dialogRef} onClose=${handleClose} aria-labelledby="dialog-title"><form onSubmit=${submit}>
    <h2 id="dialog-title">${operation.title}</h2>
    <div class="consequences"><p>${operation.text}</p>
    ${operation.preview && (preview ? operation.show(preview) : !state.error && html`<p>Loading the preview…</p>`)}</div>
    ${operation.fields?.(form, fieldSetter)}
    ${
      store.session.access_control_disabled &&
      renderField('Your name', { required: true, autocomplete: 'name', onInput: fieldSetter('by') })
    }
    ${renderField('Reason', { required: true, maxlength: 500, onInput: fieldSetter('reason') })}
    ${renderField('Ticket (optional)', { maxlength: 100, onInput: fieldSetter('ticket') })}
    <small>Equivalent command:</small>
    ${(operation.commands?.(form) ?? [operation.command(form)]).map(
      args => html`<${Command}>${commandLine(args, commonArguments)}<//>`,
    )}
    <p class="error" role="alert">${state.error}</p>
    <div class="row">
      <button class=${operation.isDestructive ? 'danger' : 'primary'} aria-disabled=${!!isSubmitBlocked}>${state.busy ? 'Working…' : operation.label}</button>
      <button type="button" onClick=${() => dialogRef.current.close()}>Cancel</button>
    </div>
  </form></dialog>`
}
