package vm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

const (
	libvirtTestUUID    = "6F1C2A9E-3B7D-4E58-9A10-5C2D8E7F4B31"
	libvirtTestHostKey = " ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g\n"
)

func TestLibvirtSettings(t *testing.T) {
	config := must.Get(ParseLibvirt(map[string]string{
		"url":  "qemu+ssh://KVM1/system,\n qemu+ssh://[fd00::2]:2222/system?socket=/run/libvirt/virtqemud-sock",
		"uuid": libvirtTestUUID, "user": "fence", "client_key": "********",
		"host_keys": "# comment\nkvm1,10.0.0.1" + libvirtTestHostKey + "[fd00::2]:2222" + libvirtTestHostKey,
	}, ForFencing))(t).(*LibvirtConfig)
	must.Equal(t, fmt.Sprint(config.Addresses()), "[kvm1:22 [fd00::2]:2222]")
	must.Equal(t, config.Hosts[0].Socket, "/run/libvirt/libvirt-sock")
	must.Equal(t, config.Hosts[1].Socket, "/run/libvirt/virtqemud-sock")
	must.Equal(t, config.DeviceName(), "libvirt "+strings.ToLower(libvirtTestUUID))
	must.Equal(t, config.UUID[15], 0x31)

	local := map[string]string{"url": "qemu+unix:///system"}
	must.Equal(t, fmt.Sprint(must.Get(ParseLibvirt(local, ForSearch))(t).Addresses()), "[localhost]")
	_, err := ParseLibvirt(local, ForFencing)
	must.Contain(t, fmt.Sprint(err), "`uuid` is required")
}

func TestLibvirtSettingsReportAllErrors(t *testing.T) {
	for _, c := range []struct {
		settings map[string]string
		want     []string
	}{
		{nil, []string{"`url` must list", "`uuid` is required"}},
		{
			map[string]string{
				"url": "qemu+ssh://a/system qemu+ssh://A:22/system qemu+tls://b/system qemu+ssh://u:hunter2@c/system " +
					"qemu+ssh://d/session qemu+ssh://e/system?no_verify=1 qemu+ssh://f/system?socket=s xen://g/system",
				"uuid": "db1", "host_keys": "b" + libvirtTestHostKey + "a SHA256:abc", "ca": "x", "insecure": "true",
			},
			[]string{
				"a:22 is listed twice", "entry 3 uses qemu+tls", "entry 4 contains credentials",
				"entry 5 is invalid. It must have the form", "entry 6 has an unsupported parameter",
				"entry 7 must have an absolute path", "entry 8 is invalid. It must have the form",
				`"db1" is not a UUID`, "requires `user`", "host_keys: line 2", "no SSH host key for a",
				"ca: the setting has no effect", "insecure: the setting has no effect",
			},
		},
		{
			map[string]string{"url": "qemu+tls://a/system", "ca": "x", "password": "hunter2"},
			[]string{"requires `ca`, `client_cert`", "no certificate in PEM", "password: the setting has no effect"},
		},
		{map[string]string{"url": "qemu+tcp://a/system"}, []string{"set `insecure`"}},
	} {
		_, err := ParseLibvirt(c.settings, ForFencing)
		must.Contain(t, fmt.Sprint(err), c.want...)
		must.Equal(t, strings.Contains(fmt.Sprint(err), "hunter2"), false, err)
	}
}
