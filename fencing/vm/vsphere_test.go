package vm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestVSphereSettingsAreNormalized(t *testing.T) {
	for _, address := range []string{"https://vc.example", "https://vc.example/", "https://vc.example/sdk"} {
		config := must.Get(ParseVSphere(map[string]string{
			"url": address, "user": "fence", "password": "s3cret", "uuid": " 5012A3B4-C5D6-E7F8-0912-A3B4C5D6E7F8",
		}, ForFencing))(t)
		must.Equal(t, config.Addresses()[0], "https://vc.example/sdk")
		must.Equal(t, config.DeviceName(), "vc.example/5012a3b4-c5d6-e7f8-0912-a3b4c5d6e7f8")
	}
}

func TestVSphereNeedsUUIDOnlyForFencing(t *testing.T) {
	settings := map[string]string{"url": "https://vc.example", "user": "fence", "password": "s3cret"}
	must.Equal(t, must.Get(ParseVSphere(settings, ForSearch))(t).DeviceName(), "vc.example")
	_, err := ParseVSphere(settings, ForFencing)
	must.Contain(t, fmt.Sprint(err), "`uuid` is required")
}

func TestVSphereReportsAllInvalidSettings(t *testing.T) {
	for address, want := range map[string]string{
		"":                                  "must have the form",
		"vc.example":                        "must have the form",
		"ssh://vc.example":                  "must have the form",
		"https://fence:s3cret@vc.example:x": "must have the form",
		"https://fence:s3cret@vc.example":   "must not contain credentials",
		"http://vc.example":                 "unencrypted",
		"https://vc.example/ui":             "must contain only",
	} {
		_, err := ParseVSphere(map[string]string{
			"url": address, "password": "s3cret", "uuid": "db1", "cert_sha256": "12", "plug": "db1",
		}, ForFencing)
		must.Contain(t, fmt.Sprint(err), want, "`user`", `uuid: "db1"`,
			"cert_sha256: the value must be", "plug: no such setting")
		must.Equal(t, strings.Contains(err.Error(), "s3cret"), false, err)
	}
}
