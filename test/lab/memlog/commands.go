package memlog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// NewTwoSites returns a log with the admin root and two clusters. The cluster crm has the tier tin,
// and runs on n1 to n3 at the site north. The cluster pay has the tier gold, and runs on s1 at the
// site south. The host lone belongs to no cluster.
func NewTwoSites(t testing.TB) *Log {
	newHost := func(name, site, ip string) host.Host {
		return host.Host{
			Name:      name,
			Site:      site,
			Addresses: []string{ip},
			Fence:     []host.FenceStep{{Level: 1, Device: "bmc"}},
		}
	}
	newCluster := func(name, tier string, hosts ...string) cluster.ClusterSpec {
		c := cluster.ClusterSpec{Name: name, Kind: patroni.Name, Tier: tier}
		for _, h := range hosts {
			c.Members = append(c.Members, cluster.MemberSpec{Name: "pg-" + h, Host: h})
		}
		return c
	}
	l := NewBootstrapped(t)
	l.MustApply(l.SetPrincipalCommand("root", access.KindUser, "admin"), witness.Configure{Config: witness.Config{
		Sites:   []host.Site{{Name: "north"}, {Name: "south"}},
		Devices: []host.Device{{Name: "bmc", Driver: "redfish"}},
		Hosts: []host.Host{
			newHost("n1", "north", "10.0.0.1"),
			newHost("n2", "north", "10.0.0.2"),
			newHost("n3", "north", "10.0.0.5"),
			newHost("s1", "south", "10.0.0.3"),
			newHost("lone", "south", "10.0.0.4"),
		},
		Tiers: []witness.Tier{
			{
				Name:            "gold",
				Approval:        cluster.ApprovalTwoPerson,
				SwitchoverRoles: []string{"operator"},
				FenceRoles:      []string{"admin"},
			},
			{Name: "tin"},
		},
		Clusters: []cluster.ClusterSpec{newCluster("crm", "tin", "n1", "n2", "n3"), newCluster("pay", "gold", "s1")},
	}})
	return l
}

// Config returns a copy of the configuration whose hosts and clusters may be changed.
func (l *Log) Config() witness.Config {
	cfg := *l.State().Config
	cfg.Hosts, cfg.Clusters = slices.Clone(cfg.Hosts), slices.Clone(cfg.Clusters)
	return cfg
}

// SetPrincipalCommand returns the command that creates a principal, or that replaces its current
// version. Each role is written like "fencer cluster=crm".
func (l *Log) SetPrincipalCommand(name, kind string, roles ...string) access.SetPrincipal {
	cmd := access.SetPrincipal{Principal: access.Principal{Name: name, Kind: kind}, By: "root"}
	if old := l.State().Principal(name); old != nil {
		cmd.BaseVersion = old.Version
	}
	for _, text := range roles {
		g, err := access.ParseGrant(text)
		if err != nil {
			l.T.Fatal(err)
		}
		cmd.Principal.Roles = append(cmd.Principal.Roles, g)
	}
	return cmd
}

// RestoreCommand returns the command with which the named witness continues alone from a backup of
// the current state.
func (l *Log) RestoreCommand(node string) witness.Restore {
	return witness.Restore{
		ClusterID:    l.State().ClusterID + 1,
		FeatureLevel: entry.MaxFeatureLevel,
		Source:       "a backup",
		Node:         node,
		PublicKey:    "key",
	}
}

// PutTxn returns a transaction that writes a key.
func PutTxn(key, value string, lease int64) cluster.Txn {
	return cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})}
}

// CreateTxn returns a transaction that writes a key only if the key does not exist. Patroni
// acquires the leader key in this way.
func CreateTxn(key, value string, lease int64) cluster.Txn {
	txn := PutTxn(key, value, lease)
	txn.Req.Compare = []kv.Compare{{Key: []byte(key), Target: kv.CompareCreate}}
	return txn
}

// ExpectValidationErrors fails the test unless each part occurs in the validation errors of cfg,
// which are formatted as "path: message".
func ExpectValidationErrors(t testing.TB, cfg witness.Config, parts ...string) {
	t.Helper()
	problems := fmt.Sprint(cfg.Validate(nil))
	for _, part := range parts {
		if !strings.Contains(problems, part) {
			t.Errorf("no fault %q in %s", part, problems)
		}
	}
}

// ExpectOneValidationError fails the test unless cfg has exactly one validation error, and that
// error contains part.
func ExpectOneValidationError(t testing.TB, cfg witness.Config, part string) {
	t.Helper()
	if problems := cfg.Validate(nil); len(problems) != 1 || !strings.Contains(problems[0].String(), part) {
		t.Errorf("%v, want one fault with %q", problems, part)
	}
}
