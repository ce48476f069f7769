package vm

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestProxmoxSettingsGetDefaults(t *testing.T) {
	config := must.Get(ParseProxmox(map[string]string{
		"url": "https://pve1/, https://[2001:db8::1],https://pve3:443", "token_id": "quorate@pve!fence", "token": "x",
		"vmid": "101", "uuid": "5C1F0A52-7E0B-4C55-9A41-0D6F3B8E2A17",
	}, ForFencing))(t)
	must.Equal(t, strings.Join(config.Addresses(), " "),
		"https://pve1:8006 https://[2001:db8::1]:8006 https://pve3:443")
	must.Equal(t, config.DeviceName(), "pve1:8006/101")
	must.Equal(t, config.(*ProxmoxConfig).UUID, "5c1f0a52-7e0b-4c55-9a41-0d6f3b8e2a17")
}

func TestProxmoxSearchNeedsNoVM(t *testing.T) {
	settings := map[string]string{"url": "https://pve1", "token_id": "quorate@pve!fence", "token": "x"}
	must.Get(ParseProxmox(settings, ForSearch))(t)
	_, err := ParseProxmox(settings, ForFencing)
	must.Contain(t, err.Error(), "vmid: ", "uuid: ")
}

func TestProxmoxErrorsAreCompleteAndHaveNoSecret(t *testing.T) {
	_, err := ParseProxmox(map[string]string{
		"url": "http://pve1,https://root:hunter2@pve2,https://pve3/api2/json", "token_id": "quorate@pve!fence=hunter2",
		"vmid": "7", "uuid": "db1", "cert_sha256": strings.Repeat("ab", 32) + ",", "node": "pve1",
	}, ForFencing)
	must.Contain(t, err.Error(), "entry 1", "entry 2", "entry 3", "token_id: ", "`token` is required",
		"vmid: ", "uuid: ", "empty entry", "lists 2 fingerprints", "node: no such setting")
	must.Equal(t, strings.Contains(err.Error(), "hunter2"), false)
}
