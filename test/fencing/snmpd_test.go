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

// testTimeout limits the wait for anything that is expected to happen.
const testTimeout = time.Minute

// TestMain raises the number of parallel tests. Most of them use little CPU time, because they wait
// for devices that never reach the requested state.
func TestMain(m *testing.M) {
	flag.Parse()
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	m.Run()
}

// pdu is an snmpd process that simulates a power distribution unit. The program test/cmd/labpdu
// serves its outlet table, and exchanges settings and state with the test through files in dir.
type pdu struct {
	*lab.Process
	t       testing.TB
	dir     string
	port    int
	profile snmppdu.Profile
}

const (
	readCommunity, writeCommunity = "public", "private"
	userName                      = "fence"
	authPassword, privPassword    = "authpass123", "privpass123"
)

// startPDU starts snmpd on a loopback port, with the outlet table of the named profile. Each outlet
// takes the given delay to switch.
func startPDU(t testing.TB, profile string, delay time.Duration) *pdu {
	t.Helper()
	// The path of t.TempDir contains the test's name, and snmpd cannot handle commas in it.
	folder, err := os.MkdirTemp("", "pdu")
	must.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	p := &pdu{t: t, dir: folder, profile: snmppdu.Profiles()[profile]}
	p.applySettings(snmppdu.Settings{SwitchDelay: delay})
	p.port = ports.Port(t)
	p.writeConfig(lab.Build(t, "test/cmd/labpdu"), profile)
	p.start()
	return p
}

// writeConfig writes snmpd.conf, which delegates the outlet table to the handler program.
func (p *pdu) writeConfig(handler, profile string) {
	p.t.Helper()
	lines := []string{
		fmt.Sprintf("agentaddress udp:127.0.0.1:%d", p.port),
		"rocommunity " + readCommunity + " 127.0.0.1",
		"rwcommunity " + writeCommunity + " 127.0.0.1",
		"sysDescr APC Web/SNMP Management Card (MB:v3.9.2 PF:v3.7.3 PN:apc_hw02_aos_373.bin)",
		"sysName pdu-a",
		"sysObjectID " + p.objectID(),
		fmt.Sprintf("pass_persist %s %s -profile %s -dir %s", p.profile.RootOID(), handler, profile, p.dir),
	}
	for _, u := range snmpUsers {
		lines = append(lines,
			fmt.Sprintf("createUser %s %s %q %s %q", u.name, u.auth, authPassword, u.priv, privPassword),
			fmt.Sprintf("%s %s priv", map[bool]string{true: "rwuser", false: "rouser"}[u.write], u.name))
	}
	lab.WriteFile(p.t, p.dir, "snmpd.conf", strings.Join(lines, "\n")+"\n")
}

// objectID returns the sysObjectID that the PDU reports. If the real device reports a malformed ID,
// the vendor's enterprise OID is used instead, because snmpd cannot report a malformed one.
func (p *pdu) objectID() string {
	if strings.HasPrefix(p.profile.ObjectID, ".") {
		return strings.Join(strings.Split(p.profile.RootOID(), ".")[:8], ".")
	}
	return ".1.3.6.1.4.1." + p.profile.ObjectID
}

// snmpUsers lists the SNMPv3 users of the PDU. The algorithms have the names that net-snmp uses.
var snmpUsers = []struct {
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

// start runs snmpd in the foreground, with only our configuration and without a second listening
// port. It waits until the handler serves the outlet table.
func (p *pdu) start() {
	p.t.Helper()
	p.Process = lab.LocalHost(p.t).MustStart(p.t, lab.Command{
		Env:  []string{"SNMP_PERSISTENT_DIR=" + filepath.Join(p.dir, "persistent"), "MIBS="},
		Argv: []string{"snmpd", "-f", "-C", "-c", filepath.Join(p.dir, "snmpd.conf"), "-I", "-smux", "-Le"},
	})
	lab.WaitFor(p.t, testTimeout, "an answer of snmpd", func() bool {
		g := &gosnmp.GoSNMP{
			Target:    "127.0.0.1",
			Port:      uint16(p.port),
			Community: readCommunity,
			Version:   gosnmp.Version2c,
			Timeout:   time.Second,
		}
		must.NoError(p.t, g.Connect())
		defer g.Close()
		r, err := g.GetNext([]string{p.profile.RootOID()})
		return err == nil && len(r.Variables) == 1 && strings.HasPrefix(r.Variables[0].Name, p.profile.RootOID())
	})
}

func (p *pdu) address() string { return fmt.Sprintf("127.0.0.1:%d", p.port) }

// applySettings changes the behavior of the PDU, starting with the next request.
func (p *pdu) applySettings(s snmppdu.Settings) {
	p.t.Helper()
	data := must.Get(json.Marshal(s))(p.t)
	must.NoError(p.t,
		os.Rename(lab.WriteFile(p.t, p.dir, "settings.new", string(data)), filepath.Join(p.dir, "settings.json")))
}

func (p *pdu) readState() snmppdu.State {
	p.t.Helper()

	var s snmppdu.State
	must.NoError(p.t, json.Unmarshal([]byte(lab.ReadFile(p.t, p.dir, "state.json")), &s))
	return s
}

// isOutletOn reports whether an outlet really has power now, regardless of what the PDU reports
// over SNMP. An outlet name without a unit number refers to the first unit.
func (p *pdu) isOutletOn(outlet string) bool {
	p.t.Helper()
	outlets := p.readState().Outlets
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

// describeOutlets returns the real state of the outlets as text, such as "3 off, 5 ON".
func (p *pdu) describeOutlets(outlets ...string) string {
	var list []string
	for _, o := range outlets {
		list = append(list, o+" "+map[bool]string{true: "ON", false: "off"}[p.isOutletOn(o)])
	}
	return strings.Join(list, ", ")
}
