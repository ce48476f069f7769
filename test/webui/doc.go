// Package webui tests the web UI of the witnesses in Debian's Chromium and Firefox, as a user would:
// by its visible text, by the roles and names that a screen reader gets, and by keyboard. Run it with
// `make integration RUN=ui`. The tests are described in docs/dev/testing.md.
package webui
