package redfish_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/redfish"
)

func TestOpenReportsEveryError(t *testing.T) {
	fencetest.ExpectInvalidSettings(t, redfish.Open, map[string]string{
		"url":          "ftp://user:" + fencetest.PasswordPrefix + "@bmc/path",
		"user":         "admin",
		"auth":         "kerberos",
		"cert_sha256":  "abc",
		"insecure":     "true",
		"ca_file":      "/does/not/exist",
		"dial_timeout": "soon",
		"call_timeout": "-1s",
		"system":       "https://elsewhere/redfish/v1/Systems/1",
		"colour":       "blue",
	}, "",
		"url", "password", "auth", "cert_sha256", "only one of", "ca_file", "dial_timeout", "call_timeout",
		"colour: no such setting", "system",
	)
}

func TestOpenAccepts(t *testing.T) {
	for name, more := range map[string]map[string]string{
		"plain":     {},
		"hex pin":   {"cert_sha256": strings.Repeat("AB:", 31) + "AB"},
		"openssl":   {"cert_sha256": "sha256 Fingerprint=" + strings.Repeat("AB:", 31) + "AB"},
		"base64":    {"spki_sha256": "sha256/" + strings.Repeat("A", 43) + "="},
		"session":   {"auth": "session", "call_timeout": "3s", "dial_timeout": "500ms"},
		"pinned":    {"system": "/redfish/v1/Systems/1", "uuid": "x", "serial": "y", "hostname": "z"},
		"clear":     {"url": "http://bmc", "insecure": "true"},
		"same host": {"system": "https://bmc/redfish/v1/Systems/1"},
	} {
		settings := map[string]string{"url": "https://bmc", "user": "admin", "password": "p"}
		maps.Copy(settings, more)
		if d, err := redfish.Open(settings); err != nil || d.Name() == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
	fencetest.ExpectInvalidSettings(t, redfish.Open,
		map[string]string{"url": "http://bmc", "user": "admin", "password": "p"}, "")
}
