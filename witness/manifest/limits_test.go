package manifest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/manifest"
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
		{
			"hosts: [{name: h, addresses: [&a " + long + strings.Repeat(", *a", 600) + "]}]",
			"aliases expand the file to more than 33554432 bytes",
		},
		{"hosts: [{" + long[:200] + ": x}]", "the limit is 128"},
		{
			"hosts: [&a {? " + long + " : x}" + strings.Repeat(", *a", 600) + "]",
			"aliases expand the file to more than 33554432 bytes",
		},
	} {
		_, errs := manifest.Read(manifest.Source{Name: "f", Raw: []byte(tc[0])}).Validate(nil, manifest.Checks{})
		must.Contain(t, errs.Error(), tc[1])
	}
}

func TestLimitsApplyToAllDocumentsTogether(t *testing.T) {
	document := "hosts: [{name: h, addresses: &a [" + strings.Repeat("x, ", 20) + "], nat_addresses: *a}]\n---\n"
	source := manifest.Source{Name: "f", Raw: []byte(strings.Repeat(document, 3))}
	_, errs := manifest.ReadWithLimits(manifest.Limits{MaxBytes: 1 << 20, MaxAliasValues: 100}, source).
		Validate(nil, manifest.Checks{})
	must.Contain(t, errs.Error(), "aliases expand the file to more than", " values")
}

func TestDecodingStopsAfterTooManyErrors(t *testing.T) {
	source := manifest.Source{Name: "f", Raw: []byte("hosts: [" + strings.Repeat("1, ", 50_000) + "]")}
	_, errs := manifest.Read(source).Validate(nil, manifest.Checks{})
	must.Contain(t, errs[len(errs)-1].Message, "and 9001 more errors")
}
