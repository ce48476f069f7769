//go:build !unix

package pki

import "os"

func keepOwner(*os.File, string) {}

func takeOwner(*os.File, string) {}
