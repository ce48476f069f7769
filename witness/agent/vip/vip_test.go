package vip

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/vip/core"
)

func TestAllErrorsAreReported(t *testing.T) {
	configs := []Config{
		{},
		{
			Cluster: "shop", Member: "b", Interface: "eth0:1",
			Addresses: []string{"10.0.1.100/24", "db1", "127.0.0.1", "2001:db8::1"},
			Patroni:   &PatroniConfig{URL: "http://admin:secret@db1:8008", CA: "/missing", Cert: "/missing"},
		},
		{Cluster: "web", Member: "n1", Addresses: []string{"2001:DB8:0::1"}},
	}
	text := errors.Join(Validate(configs, map[string]string{"shop": "a"}), CheckFiles(configs)).Error()
	must.Contain(t, text, "entry 1: the setting `cluster`", "entry 1: the setting `member`",
		"entry 1: the setting `addresses`", `value must be "a"`,
		"interface: the", "must not have a prefix length", `"db1" is not an`, "127.0.0.1 is a reserved address",
		"cannot also use Patroni", "patroni: `url`", "patroni: ca:", "cannot load the client certificate",
		"entry 3: addresses: 2001:DB8:0::1 is listed twice")
	must.Equal(t, strings.Contains(text, "secret"), false, text)
}

func TestParseQuorumStatus(t *testing.T) {
	const output = `Node ID:          2
Ring ID:          2.1a
Quorate:          Yes

Membership information
----------------------
    Nodeid      Votes    Qdevice Name
         2          1    A,V,NMW 10.0.1.22 (local)
        10          1    A,V,NMW 10.0.1.23
         0          1            Qdevice
`
	must.Equal(t, must.Get(parseQuorumStatus(output))(t), core.Choice{IsChosen: true, Version: "2.1a"})
	for old, replacement := range map[string]string{"Yes": "No", "  10  ": "   1  "} {
		choice := must.Get(parseQuorumStatus(strings.Replace(output, old, replacement, 1)))(t)
		must.Equal(t, choice.IsChosen, false, replacement)
	}
	_, err := parseQuorumStatus("Cannot initialize CMAP service")
	must.Equal(t, err != nil, true)
}
