//go:build integration

package whatif

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster/forecast"
)

const (
	writeInterval = 100 * time.Millisecond
	bootTime      = time.Second
	pollEvery     = time.Second
	// recoveryTimeout includes a boot, crash recovery and pg_rewind.
	recoveryTimeout = 2 * lab.DefaultTimeout
)

// environment has a witness at each of three sites, and two clusters. Each cluster has one member
// at site1 and one at site2. The two database hosts of a site share a power feed and a switch, and
// each has its own hypervisor. Their BMCs have a separate network.
type environment struct {
	lab       *lab.Lab
	witnesses *lab.WitnessCluster
	databases []*database
	servers   []*server
}

// database is a cluster and a client that keeps writing to all its members.
type database struct {
	name    string
	policy  string // policy holds the cluster's settings, as YAML.
	service pairs.Service
	servers []*server
	client  *pairs.Client

	// waitReady sets these fields. Earlier failures may have lost the writes before readySince.
	primary    *server
	readySince time.Time
}

// server is one member, with the place of its host.
type server struct {
	*pairs.Member
	site  string
	port  int
	start func()
}

func (s *server) host() string       { return "host:" + s.Host.Name() }
func (s *server) feed() string       { return "feed:" + s.site + "-feed" }
func (s *server) uplink() string     { return "uplink:" + s.site + "-switch" }
func (s *server) hypervisor() string { return "hypervisor:" + s.Host.Name() + "-kvm" }

// standby returns the member that is not the primary.
func (d *database) standby() *server { return d.servers[1-slices.Index(d.servers, d.primary)] }

func newEnvironment(t *testing.T) *environment {
	l := lab.Open(t)
	e := &environment{
		lab:       l,
		witnesses: l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.EtcdConfig}),
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		out, err := e.witnesses.TryCtl(ctx, "events", "--since", "-1000")
		lab.WriteFile(t, l.LogDir(), "events.log", fmt.Sprintln(out, err))
	})
	return e
}

// addPatroni adds a Patroni cluster with synchronous replication and failsafe_mode. It must be the
// first cluster. The function returns the step that creates the database.
func (e *environment) addPatroni(t *testing.T, name string) (d *database, bootstrap func()) {
	c := patroni.NewCluster(t, e.lab, e.witnesses.Client, patroni.Settings{
		Endpoints:   e.witnesses.Addrs(lab.EtcdPort),
		Scope:       name,
		Size:        2,
		LoopWait:    3,
		Synchronous: "true",
		Failsafe:    true,
		SmallWAL:    true,
	})
	service := postgresService{sessions: map[string]*session{}}
	d = &database{name: name, policy: "kind: patroni", service: service}
	for _, m := range c.Members {
		service.sessions[m.Name] = &session{member: m}
		e.addServer(t, d, &server{
			Member: &pairs.Member{Name: m.Name, Host: m.Host},
			port:   5432,
			start:  func() { c.Start(t, m) },
		})
	}
	e.databases = append(e.databases, d)
	return d, func() {
		c.Start(t, c.Members[0])
		lab.WaitValue(t, recoveryTimeout, "the first primary", c.Leader)
		c.Start(t, c.Members[1])
		c.Exec(t, probe.Schema)
	}
}

// addRedis adds a Redis cluster with asynchronous replication. Unless it has selfFencing, it can
// fail over only after a confirmed power-off.
func (e *environment) addRedis(t *testing.T, name string, selfFencing bool) *database {
	d := &database{name: name, policy: "kind: lease, ttl: 10s, preferred_site: site1", service: redisService{}}
	if selfFencing {
		d.policy += ", self_fencing: software"
	}
	for i := range 2 {
		hostName := fmt.Sprint(name, i+1)
		m := &pairs.Member{
			Name: hostName,
			Host: e.lab.AddHost(t, hostName, 21+len(e.servers)),
			Dir:  filepath.Join(e.lab.DataDir(), hostName),
		}
		lab.WriteFile(t, m.Dir, "agent.yaml", fmt.Sprintf(
			"witnesses: [%s]\nstate_dir: %s/agent\nreset: none\nleases:\n- name: %s\n  member: %s\n  %s\n",
			e.witnesses.URLs(), m.Dir, name, m.Name, d.service.SetUp(t, m)))
		e.addServer(t, d, &server{Member: m, port: 6379, start: func() {
			lab.WriteFile(t, m.Dir, "boot_id", lab.ReadFile(t, "/proc/sys/kernel/random/uuid"))
			m.Host.Run(t, "nft", "flush", "ruleset") // The agent's rules do not survive a reboot.
			m.StartAgent(t)
		}})
	}
	e.databases = append(e.databases, d)
	return d
}

// addServer places a member at the next site, and gives its host a BMC.
func (e *environment) addServer(t *testing.T, d *database, s *server) {
	d.servers = append(d.servers, s)
	e.servers = append(e.servers, s)
	s.site = fmt.Sprint("site", len(d.servers))
	s.BMC = e.lab.AddBMC(t, len(e.servers), s.Host)
	s.Host.OnBoot(t, bootTime, func() error { s.start(); return nil })
	s.BMC.ControlPower(t)
}

// start configures the witnesses, and starts the Redis clusters, any other cluster and the clients.
// Each cluster has a service, and the service shop depends on both of those services.
func (e *environment) start(t *testing.T, bootstrap ...func()) {
	var devices, hosts, clusters, services strings.Builder
	for _, d := range e.databases {
		var members []string
		for _, s := range d.servers {
			name := s.Host.Name()
			fmt.Fprintln(&devices, s.BMC.DeviceYAML("bmc-"+name))
			fmt.Fprintf(&hosts, "- {name: %[1]s, site: %[2]s, addresses: [%[3]s], hypervisor: %[1]s-kvm, "+
				"power_feeds: [%[2]s-feed], uplinks: [%[2]s-switch], fence: [{level: 1, device: bmc-%[1]s}]}\n",
				name, s.site, s.Host.IP())
			members = append(members, fmt.Sprintf("{name: %s, host: %s, port: %d}", s.Name, name, s.port))
		}
		fmt.Fprintf(&clusters, "- {name: %s, %s, fence_window: 1s, power_on: manual, members: [%s]}\n",
			d.name, d.policy, strings.Join(members, ", "))
		fmt.Fprintf(&services, "- {name: %[1]s, rto: 1s, depends_on: [cluster:%[1]s]}\n", d.name)
	}
	fmt.Fprintf(&services, "- {name: shop, rto: 2m, depends_on: [service:%s, service:%s]}\n",
		e.databases[0].name, e.databases[1].name)
	e.witnesses.Apply(t, "sites: [{name: site1}, {name: site2}, {name: site3}]\ndevices:\n"+devices.String()+
		"hosts:\n"+hosts.String()+"clusters:\n"+clusters.String()+"services:\n"+services.String())
	for _, s := range e.servers {
		if s.port == 6379 {
			s.start()
		}
	}
	for _, step := range bootstrap {
		step()
	}
	for _, d := range e.databases {
		members := lab.Map(d.servers, func(s *server) *pairs.Member { return s.Member })
		d.client = pairs.NewClient(t, d.service, writeInterval, members)
	}
}

// damage is what the test does to the machines. It is derived from the layout of the environment,
// and not from any prediction.
type damage struct {
	unreachable []*lab.Host
	off         []*lab.Host // These unreachable hosts also lose their power.
	bmcsOff     []*lab.BMC  // These BMCs keep working, and report that their hosts are off.
}

func (e *environment) damageOf(lost []string) (d damage) {
	has := func(component string) bool { return slices.Contains(lost, component) }
	for _, s := range e.servers {
		switch {
		case has("site:"+s.site) || has(s.feed()) || has(s.hypervisor()):
			d.unreachable = append(d.unreachable, s.Host, s.BMC.Host)
			d.off = append(d.off, s.Host)
		case has(s.host()):
			d.unreachable = append(d.unreachable, s.Host)
			d.off = append(d.off, s.Host)
			d.bmcsOff = append(d.bmcsOff, s.BMC)
		case has(s.uplink()):
			d.unreachable = append(d.unreachable, s.Host)
		}
	}
	for i, n := range e.witnesses.Nodes {
		if has("witness:"+n.Name) || has(fmt.Sprint("site:site", i+1)) {
			d.unreachable = append(d.unreachable, n.Host)
			d.off = append(d.off, n.Host)
		}
	}
	return d
}

// inject disconnects all lost machines at the same moment, which it returns, and then cuts their
// power.
func (e *environment) inject(t *testing.T, d damage) (failedAt time.Time) {
	isLost := func(h *lab.Host) bool { return slices.Contains(d.unreachable, h) }
	e.lab.Partition(t, d.unreachable, slices.DeleteFunc(slices.Clone(e.lab.Hosts()), isLost))
	failedAt = time.Now()
	for _, h := range d.off {
		h.PowerOff(t)
	}
	for _, bmc := range d.bmcsOff {
		bmc.SetPower(t, "Off")
	}
	return failedAt
}

// repair restores the network and the power. A fenced host stays off until waitReady powers it on.
func (e *environment) repair(t *testing.T, d damage) {
	for _, h := range d.unreachable {
		e.lab.Heal(t, h)
	}
	for _, n := range e.witnesses.Nodes {
		if n.Host.IsDown() {
			n.Host.PowerOn(t)
			e.witnesses.Start(t, n)
		}
	}
	e.witnesses.WaitLeader(t)
	for _, db := range e.databases {
		view := lab.WaitValue(t, lab.DefaultTimeout, "the status of "+db.name,
			func(ctx context.Context) (adminapi.ClusterView, error) { return e.queryCluster(ctx, db) })
		for _, m := range view.Members {
			if s := db.server(m.Name); !m.Fenced && slices.Contains(d.off, s.Host) {
				s.BMC.RestorePower(t)
			}
		}
	}
}

func (d *database) server(member string) *server {
	for _, s := range d.servers {
		if s.Name == member {
			return s
		}
	}
	return nil
}

func (e *environment) queryCluster(ctx context.Context, d *database) (adminapi.ClusterView, error) {
	var body struct{ Cluster adminapi.ClusterView }
	err := e.witnesses.Get(ctx, "/v1/clusters/"+d.name+"?consistent=true", &body)
	return body.Cluster, err
}

// waitReady waits until all clusters accept writes and are fully redundant, and records their
// primaries.
func (e *environment) waitReady(t *testing.T) {
	t.Helper()
	since := time.Now()
	must.NoError(t, lab.PollEvery(t.Context(), recoveryTimeout, pollEvery, "redundant clusters",
		func(ctx context.Context) (err error) {
			for _, d := range e.databases {
				err = errors.Join(err, e.checkReady(ctx, d, since))
			}
			since = time.Now()
			return err
		}))
}

// checkReady returns an error unless a cluster has acknowledged a write since the given time, and
// is prepared for a failover and for failsafe mode. It powers fenced hosts on.
func (e *environment) checkReady(ctx context.Context, d *database, since time.Time) error {
	view, err := e.queryCluster(ctx, d)
	for _, m := range view.Members {
		if m.Fenced {
			_, err = e.witnesses.TryCtl(ctx, "fence", "on", m.Host, "--by", "anna", "--reason", "repaired")
		}
		err = errors.Join(err, lab.ErrorUnless(m.Ready && !m.Fenced && m.IneligibleReason == "", m))
	}
	if d.primary = d.server(view.Primary); err != nil || d.primary == nil {
		return errors.Join(err, errors.New(view.Health.Reason))
	}
	for lost, want := range map[string]forecast.Outcome{
		d.primary.host():        forecast.OutcomeFailsOver,
		"witness:w1 witness:w2": forecast.OutcomeDegraded,
		"witness:w1":            forecast.OutcomeUnaffected,
		"witness:w2":            forecast.OutcomeUnaffected,
	} {
		var body adminapi.WhatIfBody
		query := url.Values{"lose": strings.Fields(lost), "consistent": {"true"}}
		if err := e.witnesses.Get(ctx, "/v1/whatif?"+query.Encode(), &body); err != nil {
			return err
		}
		impact := findImpact(&body, "service:"+d.name)
		_, isPatroni := d.service.(postgresService)
		lacksSyncStandby := isPatroni && impact.DataLoss.Kind != forecast.LossNone
		if impact.Outcome != want || lacksSyncStandby {
			return fmt.Errorf("without %s: %+v", lost, impact)
		}
	}
	d.readySince = since
	return d.client.CheckAckedSince(since, view.Primary)
}
