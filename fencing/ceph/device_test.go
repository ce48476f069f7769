package ceph

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/test/must"
)

const (
	testFSID   = "6f1c2a9e-3b7d-4e58-9a10-5c2d8e7f4b31"
	testSecret = fencetest.PasswordPrefix + "=="
)

// fencedCluster has the relevant parts of Ceph's responses for a fenced host while osd.1 is down.
// The tests against real daemons are in test/storage/cephfence.
var fencedCluster = map[string]string{
	"osd dump": `{"epoch":9,"fsid":"` + testFSID + `","modified":"2026-01-01T00:00:00.000001+0000",
"pools":[{"pool":1}],"osds":[{"osd":0,"up":1,"up_from":2},{"osd":1,"up":0,"up_from":2}],
"blocklist":{"[fd00::6]:0/0":"2090-01-01T00:00:00.000007+0000"}}`,
	"tell osd.0 dump_blocklist": `[{"entity_addr_t":{"addr":"[fd00::6]:0","nonce":0},
"expire_time":"2090-01-01T01:00:00.000007+0100"}][]`,
	"tell osd.0 dump_ops_in_flight": `{"ops":[{"description":"osd_op(client.1)",
"type_data":{"client_info":{"client_addr":"[fd00::7]:0/5"}}}]}`,
	"pg dump pgs_brief":      `{"pg_stats":[{"pgid":"1.0","state":"active+degraded","acting":[0,2147483647]}]}`,
	"fs dump":                `{"filesystems":[{"mdsmap":{"up":{"mds_0":41},"data_pools":[1]}}]}`,
	"tell mds.41 status":     `{"osdmap_epoch":9}`,
	"tell mds.41 session ls": `[{"entity":{"addr":{"addr":"[fd00::7]:0"}}}]`,
	"quorum_status":          `{"quorum_names":["a"]}`,
	"tell mon.a sessions":    `[{"entity_name":"client.db","addrs":{"addrvec":[{"addr":"[fd00::6]:0"}]}}]`,
}

// script is a transport with fixed responses. An unknown command fails, and quotes the key.
type script struct {
	responses map[string]string
	mu        sync.Mutex
	changes   []string
}

func (*script) connect(context.Context) error { return nil }
func (*script) disconnect()                   {}

func (s *script) runCeph(_ context.Context, args []string) (response, error) {
	command := strings.Join(args, " ")
	s.mu.Lock()
	defer s.mu.Unlock()
	if change, ok := strings.CutPrefix(command, "osd blocklist "); ok {
		s.changes = append(s.changes, change)
		return response{}, nil
	}
	if s.responses[command] == "" {
		return response{Code: 22, Message: "invalid key " + testSecret}, nil
	}
	return response{Output: s.responses[command]}, nil
}

func (s *script) replaceText(command, from, to string) {
	s.responses[command] = strings.Replace(s.responses[command], from, to, 1)
}

func newScriptedDevice(t *testing.T) (*Device, *script) {
	d := must.Get(New(Config{
		FSID: testFSID, Monitors: "fd00::1", User: "quorate", Secret: testSecret, Addresses: "FD00:0::6", Clients: "db",
	}))(t)
	s := &script{responses: maps.Clone(fencedCluster)}
	d.transports = []transport{&script{}, s} // The first admin host cannot reach the cluster.
	return d, s
}

func TestEachConditionPreventsConfirmation(t *testing.T) {
	for _, c := range []struct{ command, from, to, reason string }{
		{"osd dump", "2090", "2030", "expires too soon"},
		{"osd dump", `"up":1`, `"up":0`, "no OSD is up"},
		{"tell osd.0 dump_blocklist", "000007", "000006", "osd.0 does not have"},
		{"tell osd.0 dump_blocklist", `"nonce":0`, `"nonce":32`, "osd.0 does not have"},
		{"tell osd.0 dump_ops_in_flight", "::7", "::6", "still executing"},
		{"tell osd.0 dump_ops_in_flight", "client_addr", "renamed", "still executing"},
		{"tell osd.0 dump_ops_in_flight", "ops", "renamed", "osd_enable_op_tracker"},
		{"pg dump pgs_brief", "[0,", "[0,1,", "An OSD marked down"},
		{"pg dump pgs_brief", "active", "stale+active", "An OSD marked down"},
		{"pg dump pgs_brief", "active", "peering", "An OSD marked down"},
		{"pg dump pgs_brief", "1.0", "2.0", "all pools"},
		{"tell mds.41 status", "9", "8", "mds.41 does not have"},
		{"tell mds.41 session ls", "::7", "::6", "still has a session"},
		{"tell mon.a sessions", "::6", "::8", "connected from fd00::8"},
	} {
		d, s := newScriptedDevice(t)
		s.replaceText(c.command, c.from, c.to)
		reading := must.Get(d.Read(t.Context()))(t)
		must.Equal(t, reading.State, fencing.PowerTransition, c)
		must.Contain(t, reading.Raw, c.reason)
		s.responses = fencedCluster
		fencetest.ExpectPowerState(t, d, fencing.PowerOff)
	}
}

func TestFailedCommandNeitherConfirmsNorExposesTheKey(t *testing.T) {
	for command := range fencedCluster {
		d, s := newScriptedDevice(t)
		delete(s.responses, command)
		r, err := d.Check(t.Context())
		must.Equal(t, r.Reading.State == fencing.PowerOff, false, command)
		must.Equal(t, strings.Contains(fmt.Sprint(r, err), testSecret), false, command)
	}
}

func TestNewEntryIsConfirmedAgain(t *testing.T) {
	d, s := newScriptedDevice(t)
	fencetest.ExpectPowerState(t, d, fencing.PowerOff)
	s.replaceText("osd dump", "2090", "2091")
	fencetest.ExpectPowerState(t, d, fencing.PowerTransition)
}

func TestOnlyAShortEntryIsReplaced(t *testing.T) {
	d, s := newScriptedDevice(t)
	fencetest.ExpectOutcome(t, fencetest.LongTiming, fencing.Confirmed, "storage", d)
	must.Equal(t, len(s.changes), 0)
	s.replaceText("osd dump", "2090", "2027")
	must.NoError(t, d.Off(t.Context()))
	must.Equal(t, strings.Join(s.changes, ", "), "rm [fd00::6]:0/0, add [fd00::6]:0/0 2000000000")
}

func TestLocalAddressIsRefused(t *testing.T) {
	d, s := newScriptedDevice(t)
	d.addresses = append(d.addresses, parseIP("127.0.0.1:0"))
	must.Equal(t, errors.Is(d.Off(fencing.WithRemoteOnly(t.Context())), fencing.ErrPermanent), true)
	must.Equal(t, len(s.changes), 0)
}

func TestMissingProgram(t *testing.T) {
	d, _ := newScriptedDevice(t)
	d.config.Program = []string{"no-such-program"}
	d.configureTransports(nil)
	_, err := d.Read(t.Context())
	must.Contain(t, fmt.Sprint(err), "Install ceph-common")
}

func TestShellCommandQuotesArguments(t *testing.T) {
	const name = `mon.a'; echo "$HOME" \`
	args := " " + quoteArguments([]string{name})
	must.Equal(t, string(must.Get(exec.CommandContext(t.Context(), "sh", "-c", "printf %s"+args).Output())(t)), name)
}

func TestInvalidSettings(t *testing.T) {
	fencetest.ExpectInvalidSettings(t, Open, map[string]string{
		"fsid": "x", "monitors": "--help, mon1", "user": "db", "clients": "client.db", "secret": testSecret,
		"addresses": "10.0.0.1/32, 10.0.0.2", "ssh_hosts": "10.0.0.2",
	}, "", "not a UUID", "monitors: entry 1", "unfence itself", `"10.0.0.1/32" is not`, "must also be set",
		"the host that this device fences", "no SSH host key", `"mon1" is not an IP address`)
	fencetest.ExpectInvalidSettings(t, Open, map[string]string{"addresses": ","}, "the setting ",
		"`addresses`", "`clients`", "`fsid`", "`monitors`", "`secret`", "`user`")
}

func TestCheckQueriesEveryOSDOfAHost(t *testing.T) {
	d, s := newScriptedDevice(t)
	s.replaceText("osd dump", `"up":0`, `"up":1`)
	r, _ := d.Check(t.Context())
	must.Contain(t, fmt.Sprint(r.Errors), "osd.1 dump_ops_in_flight")
}

// The shell answers a request that has timed out just before it answers the next one.
func TestLateResponseIsIgnored(t *testing.T) {
	d, _ := newScriptedDevice(t)
	d.config.CallTimeout = time.Minute
	d.config.Program = []string{"sh", "-c", `read -r login; echo Welcome; echo '{"id":0}'
while read -r line; do
	id=$((id + 1))
	case $line in *second*) echo '{"id":'$((id - 1))',"output":"1"}'; echo '{"id":'$id',"output":"2"}';; esac
done`}
	d.configureTransports(nil)
	helper := d.transports[0]
	defer helper.disconnect()
	must.NoError(t, helper.connect(t.Context()))
	short, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	must.Equal(t, errors.Is(d.runOn(short, helper, nil, "first"), fencing.ErrNoResponse), true)
	var result int
	must.NoError(t, d.runOn(t.Context(), helper, &result, "second"))
	must.Equal(t, result, 2)
}
