//go:build !linux

package main

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"

	"quorate/witness/doctor"
)

func space(string) (free, all uint64, ok bool) { return 0, 0, false }
func clockSynced() (synced, known bool)        { return false, false }
func portTaken(err error) bool                 { return errors.Is(err, syscall.EADDRINUSE) }

func otherReaders(os.FileInfo) string { return "" }

func checkOwner(context.Context, *patient) []doctor.Problem { return nil }

func asOwner(context.Context, string, string, string, io.Writer) (bool, error) { return false, nil }
