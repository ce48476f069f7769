// This module has the state that all screens share, and the permissions of the current user.

export const store = {
  // session is the response to GET /v1/session.
  session: null,
  // meta is the metadata of the latest stream message, including the time on the witness.
  meta: null,
  // receivedAt is the browser's time, in milliseconds, at which that message arrived.
  receivedAt: 0,
  isDisconnected: false,
  // isResuming is true from when the tab is hidden until the first message after it is shown again.
  isResuming: false,
  // witnesses lists the members of the witness cluster.
  witnesses: [],
  // dialog is the operation whose dialog is open (see components/dialog.js).
  dialog: null,
  // notice is the status message about the last operation.
  notice: '',
  // redraw renders the web UI again.
  redraw() {},
}

// updateStore changes the shared state and renders the web UI again.
export function updateStore(changes) {
  Object.assign(store, changes)
  store.redraw()
}

// isOutdated reports whether the displayed data may no longer be current.
export const isOutdated = () => store.isDisconnected || store.isResuming || !!(store.meta ?? store.session)?.read_only

// isSignedIn reports whether the user has a session, or needs none.
export const isSignedIn = () => store.session?.access_control_disabled || !!store.session?.name

// hasPermission reports whether the user has a permission for all of the given clusters. If no
// cluster is given, the user must have the permission globally.
export function hasPermission(permission, ...clusters) {
  const permittedClusters = store.session?.permissions[permission] ?? []
  return (
    permittedClusters.includes('*') || (clusters.length > 0 && clusters.every(name => permittedClusters.includes(name)))
  )
}

// canPerform is like hasPermission, and also requires that the witness can accept changes now.
export const canPerform = (...args) => hasPermission(...args) && !store.isDisconnected && !store.meta?.read_only
