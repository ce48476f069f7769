// Package webui looks at the page of the witnesses in Debian's Chromium, as a person would: by what it says, by the roles and
// names that a screen reader is told, and by keyboard. `make integration RUN=page` runs it; docs/dev/testing.md has the cases.
package webui
