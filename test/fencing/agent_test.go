//go:build integration

package fencing

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing/simulated/snmppdu"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// bound is how long anything may take that has to happen.
const bound = time.Minute

// TestMain lets many tests wait at the same time: they wait for devices that never come round, and hardly compute.
func TestMain(m *testing.M) {
	flag.Parse()
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	m.Run()
}

// pdu is a running snmpd with outlets.
type pdu struct {
	*lab.Process
	t       testing.TB
	folder  string
	port    int
	profile snmppdu.Profile
}

const (
	readCommunity, writeCommunity = "public", "private"
	userName                      = "fence"
	authPassword, privPassword    = "authpass123", "privpass123"
)

// startPDU runs snmpd with the table of a profile on a loopback port.
func startPDU(t testing.TB, profile string, delay time.Duration) *pdu {
	t.Helper()
	folder, err := os.MkdirTemp("", "pdu") // a test's own folder has its name, and snmpd minds commas
	must.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	p := &pdu{t: t, folder: folder, profile: snmppdu.Profiles()[profile]}
	p.configure(snmppdu.Settings{SwitchDelay: delay})
	p.port = ports.Port(t)
	p.writeConfig(lab.Build(t, "test/cmd/labpdu"), profile)
	p.start()
	return p
}

func (p *pdu) writeConfig(handler, profile string) {
	p.t.Helper()
	lines := []string{
		fmt.Sprintf("agentaddress udp:127.0.0.1:%d", p.port),
		"rocommunity " + readCommunity + " 127.0.0.1",
		"rwcommunity " + writeCommunity + " 127.0.0.1",
		"sysDescr APC Web/SNMP Management Card (MB:v3.9.2 PF:v3.7.3 PN:apc_hw02_aos_373.bin)",
		"sysName pdu-a",
		"sysObjectID " + p.objectID(),
		fmt.Sprintf("pass_persist %s %s -profile %s -folder %s", p.profile.RootOID(), handler, profile, p.folder),
	}
	for _, u := range users {
		lines = append(lines,
			fmt.Sprintf("createUser %s %s %q %s %q", u.name, u.auth, authPassword, u.priv, privPassword),
			fmt.Sprintf("%s %s priv", map[bool]string{true: "rwuser", false: "rouser"}[u.write], u.name))
	}
	lab.WriteFile(p.t, p.folder, "snmpd.conf", strings.Join(lines, "\n")+"\n")
}

// objectID is what it says it is. One that is garbled on the real device is the maker's number here: snmpd tells no other.
func (p *pdu) objectID() string {
	if strings.HasPrefix(p.profile.ObjectID, ".") {
		return strings.Join(strings.Split(p.profile.RootOID(), ".")[:8], ".")
	}
	return ".1.3.6.1.4.1." + p.profile.ObjectID
}

// users in net-snmp's spelling of the algorithms.
var users = []struct {
	name, auth, priv string
	write            bool
}{
	{userName, "SHA", "AES", true},
	{"reader", "SHA", "AES", false},
	{"sha224", "SHA-224", "AES", true},
	{"sha256", "SHA-256", "AES", true},
	{"sha384", "SHA-384", "AES-192", true},
	{"sha512", "SHA-512", "AES-256", true},
	{"reeder192", "SHA", "AES-192-C", true},
	{"reeder256", "SHA-256", "AES-256-C", true},
}

// start runs snmpd as an ordinary program, with no configuration but ours and no second listening port, and waits until the
// handler serves its table.
func (p *pdu) start() {
	p.t.Helper()
	p.Process = lab.LocalHost(p.t).MustStart(p.t, lab.Command{
		Env:  []string{"SNMP_PERSISTENT_DIR=" + filepath.Join(p.folder, "persistent"), "MIBS="},
		Argv: []string{"snmpd", "-f", "-C", "-c", filepath.Join(p.folder, "snmpd.conf"), "-I", "-smux", "-Le"},
	})
	lab.WaitFor(p.t, bound, "an answer of snmpd", func() bool {
		g := &gosnmp.GoSNMP{Target: "127.0.0.1", Port: uint16(p.port), Community: readCommunity, Version: gosnmp.Version2c, Timeout: time.Second}
		must.NoError(p.t, g.Connect())
		defer g.Close()
		r, err := g.GetNext([]string{p.profile.RootOID()})
		return err == nil && len(r.Variables) == 1 && strings.HasPrefix(r.Variables[0].Name, p.profile.RootOID())
	})
}

func (p *pdu) address() string { return fmt.Sprintf("127.0.0.1:%d", p.port) }

// configure changes the PDU's behaviour from the next request on.
func (p *pdu) configure(s snmppdu.Settings) {
	p.t.Helper()
	data := must.Get(json.Marshal(s))(p.t)
	must.NoError(p.t, os.Rename(lab.WriteFile(p.t, p.folder, "settings.new", string(data)), filepath.Join(p.folder, "settings.json")))
}

func (p *pdu) state() snmppdu.State {
	p.t.Helper()

	var s snmppdu.State
	must.NoError(p.t, json.Unmarshal([]byte(lab.ReadFile(p.t, p.folder, "state.json")), &s))
	return s
}

// on tells what an outlet really does now. A unit that is left out is the first one.
func (p *pdu) on(outlet string) bool {
	p.t.Helper()
	outlets := p.state().Outlets
	o := outlets[outlet]
	if o == nil {
		o = outlets["1."+outlet]
	}
	if o == nil {
		p.t.Fatalf("the PDU has no outlet %s", outlet)
	}
	if !o.SwitchAt.IsZero() && !time.Now().Before(o.SwitchAt) {
		return o.WantOn
	}
	return o.On
}

// really describes some outlets, for a table: "3 off, 5 ON".
func (p *pdu) really(outlets ...string) string {
	var list []string
	for _, o := range outlets {
		list = append(list, o+" "+map[bool]string{true: "ON", false: "off"}[p.on(o)])
	}
	return strings.Join(list, ", ")
}
