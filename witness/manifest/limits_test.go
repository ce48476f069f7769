package manifest_test

import (
	"fmt"
	"strings"
	"testing"

	"quorate/test/must"
	"quorate/witness/manifest"
)

func TestSizesAreLimited(t *testing.T) {
	long := strings.Repeat("x", 60<<10)
	var settings strings.Builder
	for i := range 201 {
		fmt.Fprintf(&settings, "s%d: x, ", i)
	}
	for _, tc := range [][2]string{
		{"freezes: [{name: f, reason: " + long + long + "}]", "the limit is 65536"},
		{"devices: [{name: d, settings: {url: " + long + long + "}}]", "the limit is 65536"},
		{"devices: [{name: d, settings: {" + long[:200] + ": x}}]", "the limit is 128"},
		{"devices: [{name: d, settings: {" + settings.String() + "}}]", "the limit is 200"},
		{"hosts: [{name: h, addresses: [&a " + long + strings.Repeat(", *a", 600) + "]}]", "bytes by its aliases"},
	} {
		_, faults := manifest.Read(manifest.Source{Name: "f", Raw: []byte(tc[0])}).Check(nil, manifest.Checks{})
		must.Contain(t, faults.Error(), tc[1])
	}
}
