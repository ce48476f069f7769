// Package textutil formats and truncates text.
package textutil
