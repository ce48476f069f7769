//go:build !unix

package pki

import "os"

// keepOwner does nothing, because file owners are preserved only on Unix.
func keepOwner(*os.File, string) {}

// copyOwner does nothing, because file owners are preserved only on Unix.
func copyOwner(*os.File, string) {}
