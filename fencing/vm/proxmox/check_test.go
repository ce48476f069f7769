//go:build integration && vmclients

package proxmox

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	fake "github.com/quorate/quorate/fencing/vm/proxmox/fakeproxmox"
	"github.com/quorate/quorate/test/must"
)

// expectOnly checks that there is one message and that it contains want, or that there is no
// message if want is empty.
func expectOnly(t *testing.T, messages []string, want string) {
	t.Helper()
	must.Equal(t, len(messages), min(len(want), 1), messages)
	must.Contain(t, strings.Join(messages, ""), want)
}

func TestCheckReportsEachProblemWithoutSwitching(t *testing.T) {
	without := func(grant string) fake.Options {
		return fake.Options{Privileges: slices.DeleteFunc(fake.LeastPrivileges(), func(g string) bool {
			return g == grant
		})}
	}
	withJob := func(job map[string]any) fake.Options {
		job["id"], job["schedule"] = "nightly", "02:00"
		return fake.Options{BackupJobs: []map[string]any{job}}
	}
	for name, c := range map[string]struct {
		options                fake.Options
		guest                  fake.VMOptions
		prepare                func(*lab)
		wantError, wantWarning string
	}{
		"healthy":            {},
		"no VM.PowerMgmt":    {options: without("VM.PowerMgmt /vms"), wantError: "VM.PowerMgmt on /vms/101"},
		"no VM.Audit":        {options: without("VM.Audit /vms"), wantError: "VM.Audit on /vms/101"},
		"no Sys.Audit below": {options: without("Sys.Audit /nodes"), wantError: "Sys.Audit on /nodes/pve1"},
		"no Sys.Audit": {
			options: without("Sys.Audit /"), prepare: func(l *lab) { l.urls = l.urls[:1] }, wantError: "(/, Sys.Audit)",
		},
		"wrong token": {
			prepare: func(l *lab) { l.token, l.urls = "wrong", l.urls[:1] }, wantError: "rejected the API token",
		},
		"container":   {guest: fake.VMOptions{Container: true}, wantError: "is a container"},
		"HA resource": {guest: fake.VMOptions{HA: true}, wantWarning: "ha-manager remove vm:101"},
		"HA is disarmed": {
			guest:       fake.VMOptions{HA: true},
			prepare:     func(l *lab) { l.rewrite = strings.NewReplacer(`"managed":1`, `"managed":0`) },
			wantWarning: "ha-manager remove vm:101",
		},
		"HA error": {
			guest: fake.VMOptions{HA: true},
			prepare: func(l *lab) {
				l.vm.Stop()
				l.vm.Backup(time.Minute, false)
				time.Sleep(2 * time.Minute)
			},
			wantError: "--state disabled", wantWarning: "HA resource",
		},
		"onboot":      {guest: fake.VMOptions{Config: map[string]any{"onboot": 1}}, wantWarning: "--onboot 0"},
		"hook script": {guest: fake.VMOptions{Config: map[string]any{"hookscript": "hook.sh"}}, wantWarning: "hook.sh"},
		"lock":        {prepare: func(l *lab) { l.vm.Backup(time.Minute, false) }, wantError: "locked (backup)"},
		"hibernation": {prepare: func(l *lab) { l.vm.Hibernate() }, wantError: "is hibernated"},
		"one address": {prepare: func(l *lab) { l.urls = l.urls[:1] }, wantWarning: "Add the other nodes"},
		"dead address": {
			prepare: func(l *lab) { l.cluster.SetCondition("pve2", fake.Dead) }, wantWarning: "pve2 cannot be used",
		},
		"no quorum": {
			prepare: func(l *lab) {
				l.urls = l.urls[:1]
				l.cluster.SetCondition("pve1", fake.NoQuorum)
				time.Sleep(time.Minute)
			},
			wantError: "has no quorum",
		},
		"job with the VM":     {options: withJob(map[string]any{"vmid": "100,101"}), wantWarning: `(schedule "02:00")`},
		"job with other VMs":  {options: withJob(map[string]any{"vmid": "1010"})},
		"job with all VMs":    {options: withJob(map[string]any{"all": 1, "enabled": 1}), wantWarning: "job nightly"},
		"job with exclusion":  {options: withJob(map[string]any{"all": 1, "exclude": "101"})},
		"job that is off":     {options: withJob(map[string]any{"all": 1, "enabled": 0})},
		"job on another node": {options: withJob(map[string]any{"all": 1, "node": "pve2"})},
		"job with other pool": {options: withJob(map[string]any{"pool": "web"}), guest: fake.VMOptions{Pool: "db"}},
		"job with the pool": {
			options: withJob(map[string]any{"pool": "db"}), guest: fake.VMOptions{Pool: "db"}, wantWarning: `pool "db"`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, c.options, c.guest, func(t *testing.T, l *lab) {
				if c.prepare != nil {
					c.prepare(l)
				}
				ready := fencing.Check(t.Context(), l.newHost(), fencing.Timing{}).Devices[0].Readiness
				expectOnly(t, ready.Errors, c.wantError)
				expectOnly(t, ready.Warnings, c.wantWarning)
				must.Equal(t, strings.Contains(fmt.Sprint(*ready), fake.Token), false)
				l.expectNoCommand(t)
			})
		})
	}
}

func TestCheckRefusesNodesOfTwoClusters(t *testing.T) {
	var all []map[string]string
	for _, name := range []string{"north", "south"} {
		cluster := fake.New(fake.Options{Name: name, Nodes: []string{"pve1"}})
		cluster.AddVM(fake.VMOptions{ID: testVMID, UUID: testUUID, Node: "pve1"})
		all = append(all, serveWithTLS(t, cluster, "pve1"))
	}
	all[0]["url"] += "," + all[1]["url"]
	all[0]["cert_sha256"] += "," + all[1]["cert_sha256"]
	expectOnly(t, must.Get(openDevice(t, all[0]).Check(t.Context()))(t).Errors, "different Proxmox VE clusters")
}

func TestRedirectIsNotFollowed(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	}))
	defer server.Close()
	d := openDevice(t, map[string]string{
		"url": server.URL, "insecure": "true", "token_id": fake.TokenID, "token": "x", "vmid": "101", "uuid": testUUID,
	})
	must.Equal(t, must.Get(d.Read(t.Context()))(t).State, fencing.PowerUnknown)
	must.Equal(t, requests.Load(), 1)
}

func TestFindVMs(t *testing.T) {
	options := fake.Options{Privileges: append(fake.LeastPrivileges(), "VM.GuestAgent.Audit /vms")}
	guest := fake.VMOptions{
		Config:         map[string]any{"net0": "virtio=BC:24:11:00:00:01,bridge=vmbr0", "agent": "1,freeze-fs=0"},
		AgentAddresses: []string{"127.0.0.1", "10.0.1.21", "fe80::1"},
	}
	runLab(t, options, guest, func(t *testing.T, l *lab) {
		l.cluster.AddVM(fake.VMOptions{
			ID: 102, Name: "db2", UUID: "u2", Node: "pve2", Stopped: true,
			Config: map[string]any{"ipconfig0": "ip=10.0.2.21/24,gw=10.0.2.1,ip6=2001:db8::2/64", "agent": "enabled=1"},
		})
		l.cluster.AddVM(fake.VMOptions{ID: 103, Name: "db1", Node: "pve2", Config: map[string]any{"template": 1}})
		l.cluster.AddVM(fake.VMOptions{ID: 104, Name: "db1", Node: "pve2", Container: true})
		const db1 = "{db1 map[uuid:" + testUUID + " vmid:101] [10.0.1.21] [bc:24:11:00:00:01] on {pve1 }}"
		const db2 = "{db2 map[uuid:u2 vmid:102] [10.0.2.21 2001:db8::2] [] off { }}"
		for _, c := range []struct {
			query fencing.VMQuery
			want  string
		}{
			{fencing.VMQuery{}, ""},
			{fencing.VMQuery{Names: []string{"DB1"}}, db1},
			{fencing.VMQuery{MACs: []string{"bc:24:11:00:00:01"}}, db1},
			{fencing.VMQuery{Addresses: []string{"10.0.1.21", "2001:db8:0::2"}}, db1 + " " + db2},
			{fencing.VMQuery{Addresses: []string{"127.0.0.1", "10.0.2.1"}}, ""},
		} {
			must.Equal(t, fmt.Sprint(must.Get(l.newDevice().FindVMs(t.Context(), c.query))(t)), "["+c.want+"]")
		}
		l.expectNoCommand(t)

		l.cluster.SetCondition("pve2", fake.Dead)
		_, err := l.newDevice().FindVMs(t.Context(), fencing.VMQuery{Names: []string{"db1"}})
		must.Contain(t, fmt.Sprint(err), "the search is incomplete")
		must.Equal(t, errors.Is(err, fencing.ErrPermanent), false)
	})
}

func TestCheckAvoidsANodeThatCannotForward(t *testing.T) {
	runWithVM(t, fake.VMOptions{}, func(t *testing.T, l *lab) {
		l.urls = []string{"pve3", "pve2"}
		isCutOff := map[string]bool{"pve3": true}
		l.beforeRequest = func(r *http.Request) int {
			if isCutOff[r.Host] && strings.Contains(r.URL.Path, "/nodes/pve1/") {
				return 595
			}
			return 0
		}
		ready := must.Get(l.newDevice().Check(t.Context()))(t)
		expectOnly(t, ready.Errors, "")
		expectOnly(t, ready.Warnings, "pve3 cannot reach the node that hosts the VM")

		isCutOff["pve2"] = true
		ready, _ = l.newDevice().Check(t.Context())
		expectOnly(t, ready.Errors, "pve2 cannot reach the node that hosts the VM")
	})
}
