// Package access implements role-based access control: principals, roles and their scopes, tokens,
// and break-glass codes. It authorizes callers. Package authn authenticates them.
//
// Apply does not repeat the authorization of a command, because the table of roles could otherwise
// never change. [Directory.Reauthorize] is the exception.
//
// Start at [Directory.Authorize].
package access
