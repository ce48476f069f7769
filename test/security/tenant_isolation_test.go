//go:build integration

package security

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// TestTenantIsolation checks that the cluster "calm" can always get a lease and its leader key,
// whatever another tenant ("wild"), a viewer or an unauthenticated client does.
func TestTenantIsolation(t *testing.T) {
	r := newAccessFixture(t, false)
	r.admin.expectResponse(200, "", "PUT", "/v1/config",
		`{"hosts":[{"name":"a","addresses":["127.88.0.1"]},{"name":"b","addresses":["127.88.0.2"]}],"clusters":[
{"name":"calm","kind":"patroni","fencing":"none","members":[{"name":"a","host":"a"}]},{"name":"wild","kind":"patroni","fencing":"none","members":[{"name":"b","host":"b"}]}]}`)
	for name, role := range map[string]string{"calm": "cluster:calm", "wild": "cluster:wild", "reader": "viewer"} {
		r.createPrincipal(name, access.KindServiceAccount, "", api.Grant{Role: role})
	}
	etcdClient := func(name string) *clientv3.Client {
		c, err := r.callerWithCert(name).newEtcdClient("")
		must.NoError(t, err)
		return c
	}
	// checkCanLead grants a lease as "calm", calls between, and then writes the leader key.
	checkCanLead := func(when string, between func(clientv3.LeaseID)) {
		c := etcdClient("calm")
		lease, err := c.Grant(shortContext(t), 60)
		if err == nil {
			between(lease.ID)
			_, err = c.Put(shortContext(t), "/service/calm/leader", "a", clientv3.WithLease(lease.ID))
		}
		if err != nil {
			t.Errorf("%s: %v", when, err)
		}
	}
	checkCanLead("others reach for its fresh lease", func(id clientv3.LeaseID) {
		_, _ = etcdClient("wild").Put(shortContext(t), "/service/wild/k", "", clientv3.WithLease(id))
		_, _ = etcdClient("reader").Revoke(shortContext(t), id)
		_, _ = etcdClient("wild").Revoke(shortContext(t), id)
	})

	// Unauthenticated clients open thousands of idle connections.
	for _, port := range []string{r.etcdAddrs[0], r.httpAddrs[0]} {
		for i := range 4500 {
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 89, 0, byte(1+i%200))}, Timeout: 10 * time.Second}
			if conn, err := d.Dial("tcp", port); err == nil {
				defer conn.Close()
			}
		}
		c := r.newCaller()
		c.server = port
		if code, text := c.call("GET", map[string]string{r.etcdAddrs[0]: "/livez", r.httpAddrs[0]: "/healthz"}[port],
			"", nil); code != 200 {
			t.Errorf("a request failed during idle unauthenticated connections to %s: %s", port, text)
		}
		checkCanLead("idle unauthenticated connections", func(clientv3.LeaseID) {})
	}

	// The tenant uses up its lease quota. Only that tenant and the admin may see this in the
	// status.
	for c, i := etcdClient("wild"), 0; i < 200; i++ {
		_, _ = c.Grant(shortContext(t), 600)
	}
	for callerName, maySee := range map[string]bool{"admin": true, "wild": true, "calm": false} {
		_, status := r.callerWithCert(callerName).atWitness(1).call("GET", "/v1/status?consistent=true", "", nil)
		if strings.Contains(status, "of 256). When the quota is full, only that client") != maySee ||
			strings.Contains(status, "client wild is using most of its quota for leases") != maySee {
			t.Errorf("another witness shows the wrong lease usage to %s: %s", callerName, status)
		}
	}

	// The tenant and the admin each write keys until they reach their storage quota.
	for _, fill := range [][2]string{{"wild", "/service/wild/"}, {"admin", "/elsewhere/"}} {
		c := etcdClient(fill[0])
		var err error
		for i := 0; i < 1000 && !errors.Is(err, rpctypes.ErrNoSpace); i++ {
			_, err = c.Put(shortContext(t), fmt.Sprint(fill[1], i), strings.Repeat("x", 100<<10))
		}
		if !errors.Is(err, rpctypes.ErrNoSpace) {
			t.Errorf("%s meets no limit: %v", fill[0], err)
		}
		checkCanLead(fill[0]+" has stored all that it can", func(clientv3.LeaseID) {})
	}
	if _, status := r.admin.call("GET", "/v1/status", "", nil); !strings.Contains(status, "non-Patroni keys") {
		t.Errorf("the status does not mention the non-Patroni keys: %s", status)
	}
}
