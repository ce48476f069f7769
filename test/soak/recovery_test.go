//go:build integration

package soak

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/test/routing/routerlab"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

func prefixError(subject string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", subject, err)
	}
	return nil
}

// findLastWriter returns the server that has acknowledged the latest write, or nil.
func (c *cluster) findLastWriter() *server {
	for _, w := range slices.Backward(c.client.Writes()) {
		if w.Acked {
			return c.servers[slices.IndexFunc(c.servers, func(s *server) bool { return s.Name == w.Member })]
		}
	}
	return nil
}

// checkRecovered returns an error unless everything has worked since the given time, and could
// survive the next fault.
func (d *deployment) checkRecovered(ctx context.Context, since time.Time) error {
	for _, c := range d.clusters {
		if err := d.checkCluster(ctx, c, since); err != nil {
			return prefixError(c.name, err)
		}
	}
	for _, v := range d.viewers {
		if v.lastUpdate.Load() < since.UnixNano() {
			return fmt.Errorf("the viewer at %s got no update", v.witness.Host.IP())
		}
	}
	if err := d.checkWitnesses(ctx); err != nil {
		return err
	}
	for _, c := range d.clusters {
		if err := d.checkRouting(ctx, c); err != nil {
			return prefixError("routing of "+c.name, err)
		}
	}
	return d.checkNoExecution(ctx)
}

// checkWitnesses returns an error unless all three witnesses vote and are up to date.
func (d *deployment) checkWitnesses(ctx context.Context) error {
	for _, n := range d.witnesses.Nodes {
		var status struct {
			lab.Status
			Health health.Health `json:"witness_health"`
		}
		if err := n.Get(ctx, "/v1/status?consistent=true", &status); err != nil {
			return err
		}
		if status.Health.Status != health.Protected || len(status.Voters()) != len(sites) {
			return fmt.Errorf("%s reports the voters %v: %s", n.Name, status.Voters(), status.Health.Reason)
		}
	}
	return nil
}

func (d *deployment) checkCluster(ctx context.Context, c *cluster, since time.Time) error {
	var body struct{ Cluster lab.ClusterStatus }
	if err := d.witnesses.Get(ctx, "/v1/clusters/"+c.name+"?consistent=true", &body); err != nil {
		return err
	}
	if h := body.Cluster.Health; h.Status != health.Protected && h.Cause != health.CauseUntestedDevice {
		return fmt.Errorf("%s (%s): %s", h.Status, h.Cause, h.Reason)
	}
	for _, s := range c.servers {
		if s.Host.IsDown() {
			return fmt.Errorf("%s is down", s.Host.Name())
		}
	}
	if c.name != pacemakerName {
		return c.client.CheckAckedSince(since, body.Cluster.Primary)
	}
	out, err := c.servers[0].Host.TryRun(ctx, "crm_mon", "-1")
	online := fmt.Sprintf("Online: [ %s %s ]", c.servers[0].Name, c.servers[1].Name)
	return errors.Join(err, lab.CheckContains(out, online), c.client.CheckAckedSince(since, ""))
}

// maxBackupAge allows for a few backups that fail because of a fault.
const maxBackupAge = 5 * time.Minute

// checkBackups returns an error unless each witness is new or has written a backup recently. It uses
// the time of the last inode change, which a witness with a wrong clock cannot set.
func (d *deployment) checkBackups(context.Context) error {
	isRecent := func(path string) bool {
		var info syscall.Stat_t
		return syscall.Stat(path, &info) == nil && time.Since(time.Unix(info.Ctim.Unix())) < maxBackupAge
	}
	for _, n := range d.witnesses.Nodes {
		backups, _ := filepath.Glob(n.Dir + "/data/backups/*.backup") // The pattern is valid.
		if !isRecent(n.Dir+"/witnessd.yaml") && !slices.ContainsFunc(backups, isRecent) {
			return fmt.Errorf("%s has written no backup for %s", n.Name, maxBackupAge)
		}
	}
	return nil
}

// checkNoExecution returns an error while a plan or a drill runs.
func (d *deployment) checkNoExecution(ctx context.Context) error {
	var body api.ExecutionsBody
	if err := d.witnesses.Get(ctx, "/v1/executions?consistent=true&limit=3", &body); err != nil {
		return err
	}
	for _, e := range body.Executions {
		if e.Ended.IsZero() {
			return fmt.Errorf("execution %d of %s is %s", e.ID, e.Plan, e.State)
		}
	}
	return nil
}

// checkRouting returns an error unless every way to find the primary leads to the member that
// accepts writes.
func (d *deployment) checkRouting(ctx context.Context, c *cluster) (failed error) {
	if c.name == pacemakerName {
		return nil
	}
	primary, client := c.findLastWriter(), d.witnesses.Client
	expect := func(method, want string, got []string, err error) {
		if err != nil || !slices.Equal(got, []string{want}) {
			failed = errors.Join(failed, err, fmt.Errorf("%s leads to %v instead of %s", method, got, want))
		}
	}
	for _, address := range d.witnesses.Addrs(53) {
		name := "primary." + c.name + "." + zone + "."
		found, err := probe.DNSFinder{Name: name, Servers: []string{address}, Dial: client.DialContext}.Find(ctx)
		expect("DNS at "+address, primary.Host.IP(), found, err)
	}
	switch c.name {
	case redisName:
		for _, address := range d.witnesses.Addrs(sentinelPort) {
			found, err := d.querySentinel(ctx, address)
			expect("the Sentinel port "+address, primary.Host.IP(), found, err)
		}
		member, err := routerlab.WriteToRedis(d.router.Client, routerlab.ServiceIPv4)(ctx)
		expect("BGP", primary.Host.Name(), []string{member}, err)
	case mariadbName:
		var owners []string
		for _, s := range c.servers {
			if out, err := s.Host.TryRun(ctx, "ip", "address", "show", "to", virtualIP); err != nil || out != "" {
				owners = append(owners, s.Name)
			}
		}
		expect("the virtual IP", primary.Name, owners, client.CheckReachable(ctx, virtualIP+":3306"))
	}
	return failed
}

// querySentinel returns the IP address of the Redis primary, or nothing if there is no primary.
func (d *deployment) querySentinel(ctx context.Context, address string) ([]string, error) {
	conn, err := redis.DialContext(ctx, "tcp", address, redis.DialContextFunc(d.witnesses.Client.DialContext),
		redis.DialUseTLS(true), redis.DialTLSConfig(d.witnesses.Admin.TLS()))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reply, err := redis.Strings(redis.DoContext(conn, ctx, "SENTINEL", "get-master-addr-by-name", redisName))
	return reply[:min(1, len(reply))], err
}
