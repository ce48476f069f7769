package witness_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"flag"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/availability"
	"github.com/quorate/quorate/witness/service/risklog"
	"github.com/quorate/quorate/witness/service/signoff"
	"github.com/quorate/quorate/witness/sim"
	"github.com/quorate/quorate/witness/zone"
)

// FuzzHostileEntries applies well-formed but hostile entries to the states of the scenarios. The
// entries are real commands with some fields changed, or commands of any kind filled with values
// that the same fields had elsewhere. The test uses reflection, so it covers new commands and
// fields automatically.
func FuzzHostileEntries(f *testing.F) {
	p := loadScenarioCorpus(f)
	seeds := uint64(1) // TestHostileEntries runs the other seeds.
	if flag.Lookup("test.fuzz").Value.String() != "" {
		seeds = 50
	}
	for i := range seeds {
		f.Add(randomBytes(i))
	}
	f.Fuzz(p.applyHostileEntries)
}

var hostileSeeds = flag.Uint64("hostile", 300, "how many seeds TestHostileEntries plays; -seed plays one")

// TestHostileEntries runs the check of FuzzHostileEntries on fixed seeds. Without the fuzzer's
// instrumentation, it is a hundred times faster.
func TestHostileEntries(t *testing.T) {
	p := loadScenarioCorpus(t)
	memlog.RunSeeds(t, *seedFlag, *hostileSeeds, func(seed uint64) { p.applyHostileEntries(t, randomBytes(seed)) })
}

// TestStatesNeverChange checks that states are immutable. The parts of a state point to each other,
// and the next state shares most of them. A pointer that is not updated, or a value that is
// modified without a copy, would write into a state that others still read.
//
// The test applies entries and runs the leader's rules on each state of each scenario. It then
// compares the state with its earlier hash, and with an untouched equal state, which also covers
// the lookup tables that snapshots leave out.
func TestStatesNeverChange(t *testing.T) {
	p, n := loadScenarioCorpus(t), 0
	for _, begin := range []func() *witness.State{witness.New, bootstrappedState} {
		for _, log := range p.logs {
			s, untouched := begin(), begin()
			for _, e := range log {
				n++
				h := &commandMutator{data: randomBytes(uint64(n)), vocabulary: p.vocabulary}
				hash := s.Hash()
				next := applyChecked(t, s, e)
				mutated := h.maybeAttribute(h.mutateCommand(e.Cmd))
				generated := h.generateCommand(commandKinds[n%len(commandKinds)])
				cmds := []entry.Command{mutated, generated}
				for _, cmd := range cmds {
					if other, ok := h.nextEntry(s, cmd); ok {
						applyChecked(t, s, other)
					}
				}
				evaluateAll(s)
				if s.Hash() != hash || !reflect.DeepEqual(s, untouched) {
					t.Fatalf("a state was written to, by a decision, by %#v, or by one of %#v", e, cmds)
				}
				s, untouched = next, applyChecked(t, untouched, e)
			}
		}
	}
}

func randomBytes(seed uint64) []byte {
	rng := rand.New(rand.NewPCG(seed, 2))
	data := make([]byte, 400)
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	return data
}

// scenarioCorpus holds the log of each scenario, the state before and after each entry, and the
// field values that occur in the commands.
type scenarioCorpus struct {
	logs       [][]entry.Entry
	states     [][]*witness.State
	vocabulary vocabulary
}

// bootstrappedState returns a state at index 0 that already has the newest feature level.
func bootstrappedState() *witness.State {
	s, _, _ := witness.New().Apply(entry.Entry{Cmd: entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}})
	return s
}

// cachedScenarioCorpus is filled by the first call of loadScenarioCorpus.
var cachedScenarioCorpus *scenarioCorpus

// loadScenarioCorpus replays all scenarios and the administrative log, and collects their states
// and field values. All tests share the result, and must not modify it.
func loadScenarioCorpus(t testing.TB) *scenarioCorpus {
	if cachedScenarioCorpus != nil {
		return cachedScenarioCorpus
	}
	p := &scenarioCorpus{logs: append(scenarioLogs(t), administrativeLog()), vocabulary: vocabulary{}}
	for _, log := range p.logs {
		s := bootstrappedState()
		states := []*witness.State{s}
		for _, e := range log {
			p.vocabulary.collectValues("", reflect.ValueOf(e.Cmd))
			s, _, _ = s.Apply(e)
			states = append(states, s)
		}
		p.states = append(p.states, states)
	}
	cachedScenarioCorpus = p
	return p
}

// administrativeLog returns a log of the commands that the scenarios do not cover, such as those
// for access control, witness membership, recovery plans and alerts.
func administrativeLog() []entry.Entry {
	hash := strings.Repeat("a", 64)
	grant := []access.Grant{{Role: "admin"}, {Role: "fencer", Cluster: "pg", As: "h1"}}
	bmc := []host.FenceStep{{Level: 1, Device: "bmc"}}
	public := base64.StdEncoding.EncodeToString(make([]byte, ed25519.PublicKeySize))
	pair, copied := []cluster.MemberSpec{{Name: "a", Host: "h3"}, {Name: "b", Host: "h4"}}, api.Position{"h": 1}
	var log []entry.Entry
	for i, cmd := range []entry.Command{
		witness.Configure{Config: witness.Config{
			Sites:   []host.Site{{Name: "north"}},
			Devices: []host.Device{{Name: "bmc", Driver: "redfish", Settings: map[string]string{"password": "x"}}},
			Tiers:   []witness.Tier{{Name: "gold", Approval: cluster.ApprovalTwoPerson}},
			Services: []service.Spec{
				{Name: "shop", DependsOn: []service.Component{"cluster:pg"}},
			},
			Hosts: []host.Host{
				{Name: "h1", Addresses: []string{"10.0.0.1"}, Fence: bmc},
				{Name: "h2", Addresses: []string{"10.0.0.2"}, Fence: bmc},
				{Name: "h3", Addresses: []string{"10.0.0.3"}, Fence: bmc},
				{Name: "h4", Addresses: []string{"10.0.0.4"}, Fence: bmc},
			},
			Clusters: []cluster.ClusterSpec{
				{
					Name:    "pg",
					Kind:    patroni.Name,
					Tier:    "gold",
					Zone:    "example.org",
					Members: []cluster.MemberSpec{{Name: "pg1", Host: "h1"}, {Name: "pg2", Host: "h2"}},
				},
				{Name: "db", Kind: lease.Name, Fencing: cluster.FencingSelf, Zone: "example.org", Members: pair},
				{
					Name:      "db2",
					Kind:      lease.Name,
					Members:   pair,
					LeaseSpec: cluster.LeaseSpec{ColocationGroup: "g"},
				},
			},
			Zones: []zone.ZoneSpec{
				{Name: "example.org", NS: []zone.NameServer{{Name: "ns1", Address: "10.0.0.9"}}},
			},
			Pools: []pool.PoolSpec{
				{
					Name:    "web",
					Zone:    "example.org",
					Check:   pool.CheckSpec{Port: 80},
					Targets: []pool.TargetSpec{{Name: "a", Host: "h1"}, {Name: "b", Addresses: []string{"10.0.0.8"}}},
				},
			},
			Drills:     []drill.Spec{{Name: "d", Kind: drill.KindWitnessLoss, Interval: "7d"}},
			Collectors: []audit.Collector{{Name: "siem", Address: "10.0.0.7:6514"}},
		}, By: "anna"},
		access.SetPrincipal{Principal: access.Principal{Name: "anna", Kind: access.KindUser, Roles: grant}, By: "w1"},
		access.SetPrincipal{
			Principal: access.Principal{
				Name:         "bot",
				Kind:         access.KindServiceAccount,
				Owner:        "anna",
				Roles:        grant,
				Logins:       []string{"b"},
				Certificates: []string{"c"},
			},
			By: "anna",
		},
		access.AddToken{Principal: "bot", Token: access.Token{ID: "t1", Hash: hash, Roles: grant, CreatedBy: "anna"}},
		access.SetBreakGlassCodes{
			Codes: []access.BreakGlassCode{{ID: "g1", Hash: hash}, {ID: "g2", Hash: hash}},
			By:    "anna",
		},
		access.UseBreakGlassCode{
			ID:      "g1",
			Token:   access.Token{ID: "t2", Hash: hash, ExpiresAt: 9, CreatedBy: "anna"},
			By:      "anna",
			Reason:  "x",
			Witness: "w1",
		},
		cluster.RequestCmd{
			Request: cluster.Request{
				Kind:       cluster.RequestConfirmOff,
				Host:       "h1",
				By:         "anna",
				Reason:     "x",
				Principal:  "anna",
				OnBehalfOf: "bob",
			},
		},
		cluster.Approve{Request: 7, By: "eve", Reason: "x", Principal: "oidc:eve", Accounts: "a2"},
		access.ActivityReport{
			Witness: "w1",
			BootID:  1,
			Seq:     1,
			Logins:  []access.LoginRecord{{Principal: "bot", Token: "t1"}},
			Denials: []access.DenialRecord{{Kind: access.DenialLogin, Count: 3}},
		},
		membership.NodeKey{Node: "w1", PublicKey: "key"},
		secret.DataKey{Version: 1, Wrapped: []secret.WrappedKey{{Node: "w1", Key: "box"}}, By: "w1"},
		membership.CA{Cert: "PEM", Key: entry.SealedPrefix + "1:a"},
		membership.Invite{Hash: hash, TTL: time.Hour, By: "anna"},
		membership.Enroll{Hash: hash, Name: "w2", Peer: "w2:1", KeyFingerprint: "k"},
		membership.CompleteEnrollment{Name: "w2"},
		membership.Certificate{Serial: "1", Kind: "witness", Name: "w1", NotAfter: 9},
		membership.RecordChange{Op: membership.OpAdd, Name: "w2"},
		membership.RecordChange{Op: membership.OpRemove, Name: "w2"},
		audit.SetSigningKey{Witness: "w1", PublicKey: public},
		pool.OverrideRequest{Pool: "web", Target: "a", State: entry.OverrideDown, By: "anna", Reason: "x"},
		host.Observe{
			Witness: "w1",
			Items:   []host.Observation{{Kind: host.SignalCheck, Pool: "web", Target: "b", Down: true}},
		},
		pool.Decision{Pool: "web", BaseVersion: 21, Up: []string{"b"}, Chosen: []string{"b"}},
		zone.AddZoneKey{Key: zone.ZoneKey{Zone: "example.org.", ID: "1", Private: entry.SealedPrefix + "1:a", DS: "x"}},
		zone.WriteRecords{
			DynamicRecords: zone.DynamicRecords{Zone: "example.org.", Key: "k", Records: "x A 10.0.0.1"},
			Others:         []zone.DynamicRecords{{Key: "l", Records: "y A 10.0.0.2"}},
			BaseIndex:      23,
			By:             "key",
		},
		cluster.PrepareCluster{
			Cluster:  "pg",
			State:    entry.OverridePrepare,
			Duration: time.Second,
			By:       "anna",
			Reason:   "x",
		},
		audit.RecordForwardProgress{Collector: "siem", Seq: 9, Stage: audit.ForwardStalled, Reason: "x"},
		access.CloseClusterAccess{Cluster: "pg", By: "anna"},
		membership.ApplianceSettingsChange{
			Node:   "w1",
			Step:   "returned",
			Change: "vlan 2 instead of 1",
			By:     "anna",
			Reason: "x",
		},
		membership.ApplianceUpdate{
			Node:            "w1",
			Step:            membership.VersionRolledBack,
			Version:         "2",
			PreviousVersion: "1",
			By:              "anna",
			KeyID:           "k",
			Reason:          "x",
		},
		cluster.RequestCmd{
			Request: cluster.Request{
				Kind:            cluster.RequestFenceOn,
				Host:            "h2",
				By:              "anna",
				Reason:          "x",
				Principal:       "anna",
				IdempotencyKey:  "k",
				KeyPerPrincipal: true,
			},
			ArrivedAt: entry.Time(30 * time.Second),
		},
		lease.MemberUpdate{
			Lease:   "db",
			Member:  "b",
			Session: 8,
			Acquire: true,
			Report:  lease.MemberReport{Position: copied},
		},
		lease.MemberUpdate{
			Lease:   "db",
			Member:  "a",
			Session: 7,
			Acquire: true,
			Report: lease.MemberReport{
				Ready:              true,
				Position:           copied,
				SelfFencing:        api.SelfFencingWatchdog,
				SelfFencingTimeout: 2,
			},
		},
		lease.MemberUpdate{
			Lease:   "db2",
			Member:  "a",
			Session: 9,
			Acquire: true,
			Report:  lease.MemberReport{Ready: true, Primary: true, Mode: api.ModeSync, Seq: 1, LostWrites: "x"},
		},
		lease.PositionBatch{
			Items: []lease.MemberUpdate{
				{
					Lease:   "db",
					Member:  "b",
					Session: 8,
					Report:  lease.MemberReport{Position: api.Position{"h": 2}, Follows: 1},
				},
			},
		},
		cluster.RequestCmd{
			Request: cluster.Request{
				Kind:      cluster.RequestSwitchover,
				Cluster:   "db",
				To:        "b",
				Override:  []string{cluster.RuleBehind},
				By:        "anna",
				Reason:    "x",
				Principal: "anna",
			},
		},
		lease.MemberUpdate{
			Lease:   "db",
			Member:  "a",
			Session: 7,
			Release: true,
			Epoch:   1,
			Unused:  true,
			Leave:   true,
			Report:  lease.MemberReport{Ready: true, Position: copied, After: 1},
		},
		recovery.StartCommand{Timeout: time.Hour, Execution: recovery.Execution{
			Plan:          "p",
			Mode:          recovery.ModePlanned,
			ConfigVersion: 1,
			Hash:          hash,
			Who:           entry.Attribution{By: "eve", Reason: "x"},
			Targets:       []recovery.ClusterTarget{{Cluster: "pg", From: "pg1"}},
			Steps: []*recovery.Step{
				{
					StepSpec: recovery.StepSpec{
						ID:            "gate",
						Kind:          recovery.StepApprove,
						Approvers:     []string{"bob", "anna"},
						EscalateAfter: 1,
					},
				},
				{
					StepSpec: recovery.StepSpec{
						ID:      "ttl",
						Kind:    recovery.StepDNS,
						Cluster: "pg",
						Action:  recovery.DNSLowerTTL,
					},
				},
				{
					StepSpec: recovery.StepSpec{
						ID:       "hold",
						Kind:     recovery.StepDrain,
						Cluster:  "pg",
						Endpoint: "pool",
						Action:   recovery.DrainBegin,
					},
				},
				{
					StepSpec: recovery.StepSpec{
						ID:        "move",
						Kind:      recovery.StepSwitchover,
						Cluster:   "pg",
						Needs:     []string{"gate"},
						OnFailure: recovery.OnFailureRollback,
					},
				},
				{
					StepSpec: recovery.StepSpec{
						ID:     "off",
						Kind:   recovery.StepFence,
						Host:   "h2",
						Action: recovery.FenceOff,
					},
				},
			},
		}},
		recovery.StartStep{Execution: 37, Step: "gate"},
		recovery.PauseCommand{Execution: 37, Who: entry.Attribution{By: "anna", Reason: "x"}},
		recovery.PauseCommand{Execution: 37, Resume: true, Who: entry.Attribution{By: "anna", Reason: "x"}},
		recovery.EscalateApproval{Execution: 37, Step: "gate", ApproversNotified: 2},
		recovery.SubmitApproval{
			Execution: 37,
			Step:      "gate",
			Approval: recovery.Approval{
				Who:  entry.Attribution{Principal: "anna", By: "anna", Reason: "x"},
				Hash: hash,
			},
		},
		recovery.StartStep{Execution: 37, Step: "ttl"},
		recovery.StartStep{Execution: 37, Step: "hold"},
		recovery.StartStep{Execution: 37, Step: "off"},
		recovery.StartStep{Execution: 37, Step: "move", Target: "pg2"},
		recovery.EndStep{Execution: 37, Step: "hold", Outcome: recovery.Outcome{OK: true, Text: "x"}},
		recovery.Abort{Execution: 37, Rollback: true, By: "anna", Reason: "x"},
		drill.Schedule{
			Occurrence: drill.Occurrence{Drill: "d", Due: 1, From: 2, Until: 3},
			Outcome:    drill.Missed,
			Reason:     "x",
			ClockJump:  time.Hour,
		},
		drill.Announce{Drill: "d", Version: 49, BlockedReason: "x"},
		drill.Skip{Drill: "d", ScheduledAt: 2, By: "anna", Reason: "x"},
		alert.Revision{
			NotificationType: alert.NotificationRaised,
			Receivers:        []string{"ops"},
			Assessment: alert.Assessment{
				RootCause:  "alert-drill/1",
				Severity:   alert.Critical,
				Conditions: []alert.Condition{{Kind: alert.AlertDrill}},
			},
		},
		alert.Delivered{Alert: 52, Notification: 1, Receiver: "ops", Via: "w1"},
		alert.Acknowledge{Alert: 52, Who: entry.Attribution{By: "anna"}},
		drill.AddNote{
			Note: drill.Note{
				ReportID: 49,
				Kind:     drill.NoteAction,
				Text:     message.Text("x"),
				Owner:    "bob",
				Due:      "2027-01-01",
				Who:      entry.Attribution{By: "anna"},
			},
		},
		access.LinkLogin{LinkedLogin: access.LinkedLogin{Login: "b", Account: "a1"}, Issuer: "i", Subject: "s"},
		access.SignOut{CredentialID: "t1", SessionStarts: []int64{1 << 60}},
		availability.Record{From: 1, Until: 2, Elapsed: 1, Services: []availability.Observation{
			{Service: "shop", Profile: &availability.Profile{Target: 99.9, RTO: 1000, Clusters: []string{"pg"}}},
		}},
		availability.Record{From: 2, Until: 9000, Previous: 1, Elapsed: 2, Services: []availability.Observation{{
			Service: "shop",
			Spans:   []availability.Span{{From: 2, To: 7000}, {From: 7000, To: 9000, Down: true}},
			Changes: []availability.PrimaryChange{{Cluster: "pg", Transition: 1, At: 8000}},
		}}},
		cluster.ReleaseDone{Index: 1},
		recovery.Stop{Execution: 37},
		lease.SetMaintenance{Cluster: "db2", Enabled: true, By: "anna", Reason: "x"},
		risklog.Update{Opened: []risklog.Risk{{ID: "a", Services: []string{"shop"}}, {ID: "b"}}},
		risklog.Update{Closed: []string{"a"}},
		change.Expire{},
		signoff.Sign{Service: "shop", Revision: "1", Who: entry.Attribution{By: "anna", Reason: "reviewed"}},
	} {
		log = append(log, entry.Entry{
			Index: uint64(i + 1),
			Term:  1,
			Stamp: entry.Stamp{Time: entry.Time(time.Duration(i) * time.Second)},
			Cmd:   cmd,
		})
	}
	return log
}

// TestAdministrativeLogIsAccepted checks that no command in administrativeLog is refused. Hostile
// entries find more bugs if the entries before them took effect.
func TestAdministrativeLogIsAccepted(t *testing.T) {
	l := memlog.NewEmpty(t)
	l.SetState(bootstrappedState())
	l.RestartAfterEachEntry = true
	for _, e := range administrativeLog() {
		l.AdvanceTo(e.Stamp.Time).MustApply(attributeToAnna(e.Cmd))
	}
}

// applyHostileEntries picks a state from one of the scenarios and applies up to 12 hostile entries
// to it. All choices are derived from data.
func (p *scenarioCorpus) applyHostileEntries(t *testing.T, data []byte) {
	h := &commandMutator{data: data, vocabulary: p.vocabulary}
	logIndex := h.pickBelow(len(p.logs))
	s := p.states[logIndex][h.pickBelow(len(p.states[logIndex]))]
	if sum := crc32.ChecksumIEEE(data); sum%8 == 0 {
		runHostileTenant(t, s, uint64(sum))
	}
	w := statePair{t, s, s}
	w.restartFromSnapshot()
	for i := 0; i < 12 && len(h.data) > 0; i++ {
		if e, ok := h.nextEntry(w.state, h.maybeAttribute(h.nextCommand(p.logs[logIndex]))); ok {
			w.applyToBoth(e)
		}
	}
	w.checkSameHash()
}

// runHostileTenant lets the owner of one cluster attack the other clusters for longer than any
// quota lasts, and checks that they are not affected.
func runHostileTenant(t *testing.T, s *witness.State, seed uint64) {
	t.Helper()
	all := s.Config.Clusters
	if len(all) == 0 {
		return
	}
	rng := rand.New(rand.NewPCG(seed, 3))
	h := &sim.HostileTenant{Cluster: all[rng.IntN(len(all))].Name, Rand: rng, Since: s.Now}
	for range 2500 {
		cmd := h.NextCommand(s)
		next := applyChecked(t, s, entry.Entry{Index: s.Index + 1, Term: s.Term, Cmd: cmd})
		if err := h.CheckHarm(s, next, cmd); err != nil {
			t.Fatal(err)
		}
		s = next
	}
	evaluateAll(s)
}
