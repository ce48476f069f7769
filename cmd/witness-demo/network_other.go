//go:build !linux

package main

import (
	"errors"
	"net/netip"
)

type blackhole struct{}

func newBlackhole([]netip.Addr) (*blackhole, error) {
	return &blackhole{}, errors.New("the demo needs Linux")
}

func (*blackhole) remove() error { return nil }
