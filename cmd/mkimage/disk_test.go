package main

import (
	"testing"

	"quorate/image"
)

func TestFits(t *testing.T) {
	usual := &image.Appliance{Arch: "amd64", Level: hardest}
	if fits(usual, 20_000_000) != nil || fits(usual, 20_000_001) == nil {
		t.Error("the limit is not 20 MB")
	}
	for _, a := range []*image.Appliance{{Arch: "arm64", Level: hardest}, {Arch: "amd64", Level: 1}, {Arch: "amd64", Level: hardest, Owner: &image.Owner{}}} {
		if err := fits(a, 30_000_000); err != nil {
			t.Errorf("%+v: %v", a, err)
		}
	}
}
