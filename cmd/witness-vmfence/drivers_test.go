//go:build integration && vmclients

package main

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/test/must"
)

func TestProgramContainsEveryDriver(t *testing.T) {
	must.Equal(t, fmt.Sprint(slices.Sorted(maps.Keys(drivers))), fmt.Sprint(slices.Sorted(maps.Keys(vm.Parsers))))
}
