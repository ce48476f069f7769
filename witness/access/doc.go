// Package access is who may do what: principals, roles with their scopes, tokens, break-glass codes. It does not find out who
// asks; authn/ does. Apply does not repeat its decisions, or the table of roles could never change.
//
// Start at [Directory.Authorize].
package access
