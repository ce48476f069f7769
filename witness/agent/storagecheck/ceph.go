package storagecheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

// cephScript runs all queries in one process, because each start of the ceph program takes much CPU
// time. Without a quorum, the monitors do not respond at all. The timeout leaves time for an election,
// and for trying monitors that are unreachable.
const cephScript = `printf 'osd tree\nquorum_status\nosd dump\nstatus\n' | ceph --format=json --connect-timeout=25 "$@"`

var errNoMonitor = errors.New("no Ceph monitor has accepted a connection within 25 s")

// Ceph selects a Ceph cluster. An empty field selects the default of the ceph program.
type Ceph struct {
	// ConfigFile is the path of ceph.conf.
	ConfigFile string `yaml:"config"`
	// User is the cephx user without the prefix "client.". It needs the capability mon 'allow r'.
	User string `yaml:"user"`
}

// cephState has the relevant parts of the JSON output of four ceph commands.
type cephState struct {
	quorum struct {
		Names  []string `json:"quorum_names"`
		MonMap struct {
			FSID       string
			IsStretch  bool   `json:"stretch_mode"`
			Tiebreaker string `json:"tiebreaker_mon"`
			Mons       []struct {
				Name, Addr string
				Location   string `json:"crush_location"` // An example is "{datacenter=north}".
			}
		}
	}
	osdMap struct {
		Flags []string `json:"flags_set"`
		Pools []struct {
			Name    string `json:"pool_name"`
			Size    int
			MinSize int `json:"min_size"`
		}
		OSDs []struct {
			OSD, Up, In int
			Addr        string `json:"public_addr"`
		}
		Stretch struct {
			Degraded   int `json:"degraded_stretch_mode"`
			Recovering int `json:"recovering_stretch_mode"`
		} `json:"stretch_mode"`
	}
	tree   struct{ Nodes []crushNode }
	status struct {
		Health struct{ Checks map[string]*struct{} }
		MgrMap struct{ Available bool }
		PGMap  struct {
			States []struct {
				Name  string `json:"state_name"`
				Count int
			} `json:"pgs_by_state"`
		}
	}
}

type crushNode struct {
	ID       int
	Name     string
	Children []int
}

// readState runs cephScript and decodes its output.
func (c *Ceph) readState(ctx context.Context, run runFunc) (s cephState, err error) {
	argv := []string{"/bin/sh", "-c", cephScript, "sh"}
	if c.ConfigFile != "" {
		argv = append(argv, "--conf="+c.ConfigFile)
	}
	if c.User != "" {
		argv = append(argv, "--id="+c.User)
	}
	raw, err := run(ctx, argv...)
	// Only the program's own timeout concerns the monitors. The deadline of ctx can also pass because
	// this host is overloaded, which must not look like a lost quorum.
	if exit, ok := errors.AsType[*hook.ExitError](err); ok && strings.Contains(exit.Stderr, "timed out") {
		return s, errNoMonitor
	} else if err != nil {
		return s, fmt.Errorf("the ceph command failed: %w", err)
	}
	// A query that fails prints nothing, and does not change the exit code.
	decoder := json.NewDecoder(strings.NewReader(raw))
	for _, into := range []any{&s.tree, &s.quorum, &s.osdMap, &s.status} {
		if err := decoder.Decode(into); err != nil {
			return s, fmt.Errorf("the output of ceph is incomplete (%w). "+
				"Check that the Ceph user has the capability mon 'allow r'", err)
		}
	}
	return s, nil
}

// fillReport observes the cluster. The monitors serve all its queries, so none waits for a manager.
func (c *Ceph) fillReport(ctx context.Context, run runFunc, r *api.StorageReport) error {
	s, err := c.readState(ctx, run)
	if errors.Is(err, errNoMonitor) {
		r.State, r.Text = api.StorageNoQuorum, err.Error()
		return nil
	} else if err != nil {
		return err
	}
	if len(s.quorum.Names) == 0 || len(s.quorum.MonMap.Mons) == 0 || len(s.osdMap.OSDs) == 0 {
		return errors.New("the output of ceph lists no monitors or no OSDs")
	}
	pgs := s.countPGs()
	r.HasQuorum = true
	r.Layout = s.buildLayout()
	r.Layout.Healing = pgs.degraded > 0 || s.isStretchDegraded()
	r.State, r.Text = s.decideState(pgs)
	return nil
}

func (s *cephState) isStretchDegraded() bool {
	return s.osdMap.Stretch.Degraded != 0 || s.osdMap.Stretch.Recovering != 0
}

// pgCounts counts placement groups. Those that are undecided are changing their state, or have not
// been reported to the manager yet.
type pgCounts struct{ total, inactive, undecided, degraded int }

func (s *cephState) countPGs() (n pgCounts) {
	isStuck := s.status.Health.Checks["PG_AVAILABILITY"] != nil
	for _, state := range s.status.PGMap.States {
		flags := strings.Split(state.Name, "+")
		has := func(names ...string) bool {
			return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(flags, name) })
		}
		n.total += state.Count
		switch {
		case has("unknown"), has("peering", "activating", "creating", "stale") && !isStuck:
			n.undecided += state.Count
		case !has("active") || has("stale", "recovery_unfound", "backfill_unfound"):
			n.inactive += state.Count
		case !has("clean") || has("inconsistent", "laggy", "wait"):
			n.degraded += state.Count
		}
	}
	return n
}

// decideState ignores Ceph's overall health status, because most warnings do not concern redundancy
// and because an operator can mute those that do.
func (s *cephState) decideState(pgs pgCounts) (state, text string) {
	var problems []string
	if up, all := len(s.quorum.Names), len(s.quorum.MonMap.Mons); up < all {
		problems = append(problems, fmt.Sprintf("only %d of %d monitors are in the quorum", up, all))
	}
	down := 0
	for _, osd := range s.osdMap.OSDs {
		if osd.In != 0 && osd.Up == 0 {
			down++
		}
	}
	if down > 0 {
		problems = append(problems, textutil.FormatCount(down, "OSD")+" "+textutil.IsOrAre(down)+" down")
	}
	if s.isStretchDegraded() {
		problems = append(problems, "stretch mode is degraded")
	}
	describe := func(first string) string { return strings.Join(append([]string{first}, problems...), "; ") }
	describePGs := func(n int, what string) string {
		return describe(fmt.Sprintf("%d of %d placement groups %s %s", n, pgs.total, textutil.IsOrAre(n), what))
	}
	switch {
	case slices.Contains(s.osdMap.Flags, "pausewr") || slices.Contains(s.osdMap.Flags, "pauserd"):
		return api.StorageDown, describe("client I/O is paused")
	case s.status.Health.Checks["OSD_FULL"] != nil:
		return api.StorageDown, describe("writes are blocked, because an OSD is full")
	case !s.status.MgrMap.Available || pgs.total == 0:
		// Without a manager, the monitors keep returning the last states of the placement groups.
		return api.StorageUnknown, describe("the state of the placement groups is unknown, because no manager " +
			"reports it")
	case pgs.inactive > 0:
		return api.StorageDown, describePGs(pgs.inactive, "unavailable")
	case pgs.undecided > 0:
		return api.StorageUnknown, describePGs(pgs.undecided, "not known to be active")
	case pgs.degraded > 0:
		return api.StorageDegraded, describePGs(pgs.degraded, "not clean")
	case len(problems) > 0:
		return api.StorageDegraded, strings.Join(problems, "; ")
	}
	return api.StorageHealthy, "all monitors are in the quorum, and all placement groups are clean"
}
