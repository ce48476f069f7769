// Package options parses the key-value settings of fence devices, endpoints and receivers. It
// collects all errors, so that an operator can fix them at once.
package options
