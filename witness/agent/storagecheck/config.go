// Package storagecheck observes a GlusterFS volume or a Ceph cluster with the stock command-line
// programs, and reports to the witnesses. It never changes the settings of the storage.
//
// Start reading at [Config.Observe]. Package stretch combines the reports of several hosts.
package storagecheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

// maxTextBytes keeps the texts of a report within the limit of the API.
const maxTextBytes = 450

// Config is one entry under `storage_checks` in agent.yaml. Exactly one of Gluster and Ceph is set.
type Config struct {
	// Name is the name of the check in the Quorate configuration.
	Name string `yaml:"name"`
	// Host defaults to the system's host name up to the first dot.
	Host    string   `yaml:"host"`
	Gluster *Gluster `yaml:"gluster"`
	Ceph    *Ceph    `yaml:"ceph"`
}

// Validate fills in the defaults, and returns all validation errors, joined into one.
func Validate(all []Config) error {
	var errs []error
	seen := map[string]bool{}
	hostname, _ := os.Hostname() // An empty name is reported below.
	hostname, _, _ = strings.Cut(hostname, ".")
	for i := range all {
		c := &all[i]
		add := func(text string) {
			errs = append(errs, fmt.Errorf("storage check %s: %s", cmp.Or(c.Name, fmt.Sprint(i+1)), text))
		}
		if !textutil.IsValidName(c.Name) {
			add("`name` is missing or invalid. Use the name of a check that is configured on the witnesses")
		} else if seen[c.Name] {
			add("name: an earlier entry in `storage_checks` has the same name")
		}
		seen[c.Name] = true
		if c.Host = cmp.Or(c.Host, hostname); !textutil.IsValidName(c.Host) {
			add("host: must be the name of this host in the Quorate configuration")
		}
		if (c.Gluster == nil) == (c.Ceph == nil) {
			add("the entry must have exactly one of the sections `gluster` and `ceph`")
		}
		if c.Gluster != nil && c.Gluster.Volume == "" {
			add("the setting `volume` is missing from the `gluster` section")
		}
	}
	return errors.Join(errs...)
}

// runFunc runs a program, and returns its standard output even if the program fails.
type runFunc func(ctx context.Context, argv ...string) (string, error)

// Observe queries the storage once, for at most [api.StorageQueryTimeout]. If a query fails, the
// state in the report is unknown.
func (c *Config) Observe(ctx context.Context) api.StorageReport {
	return c.observeWith(ctx, hook.Output)
}

func (c *Config) observeWith(ctx context.Context, run runFunc) api.StorageReport {
	ctx, cancel := context.WithTimeout(ctx, api.StorageQueryTimeout)
	defer cancel()
	started := time.Now()
	r := api.StorageReport{Host: c.Host}
	var err error
	if c.Gluster != nil {
		r.Driver = "gluster"
		err = c.Gluster.fillReport(ctx, run, &r)
	} else {
		r.Driver = "ceph"
		err = c.Ceph.fillReport(ctx, run, &r)
	}
	if err != nil {
		r.State, r.Text = api.StorageUnknown, err.Error()
	}
	r.Text = textutil.Truncate(r.Text, maxTextBytes)
	r.Duration = time.Since(started).Seconds()
	return r
}

func addWarning(layout *api.StorageLayout, id, text, remedy string) {
	warning := api.StorageWarning{ID: id, Text: textutil.Truncate(text, maxTextBytes), Remedy: remedy}
	layout.Warnings = append(layout.Warnings, warning)
}

// warnAboutSingleHost adds a warning if the quorum depends on one address.
func warnAboutSingleHost(layout *api.StorageLayout) {
	for _, g := range layout.Groups {
		for _, lost := range g.Members {
			if !g.HasQuorum(func(m api.StorageMember) bool { return m.Address != lost.Address }) {
				addWarning(layout, "single-host", "The storage loses its quorum if "+lost.Address+" fails.",
					"Use at least three hosts, and require only a majority of them for the quorum.")
				return
			}
		}
	}
}
