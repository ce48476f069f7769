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

// A database gets its lease and its leader key, whatever a neighbour, a reader or a stranger does.
func TestNeighbours(t *testing.T) {
	r := newAccessRig(t, false)
	r.admin.want(200, "", "PUT", "/v1/config", `{"hosts":[{"name":"a","addresses":["127.88.0.1"]},{"name":"b","addresses":["127.88.0.2"]}],"clusters":[
{"name":"calm","kind":"patroni","fencing":"none","members":[{"name":"a","host":"a"}]},{"name":"wild","kind":"patroni","fencing":"none","members":[{"name":"b","host":"b"}]}]}`)
	for name, role := range map[string]string{"calm": "cluster:calm", "wild": "cluster:wild", "reader": "viewer"} {
		r.principal(name, access.KindServiceAccount, "", api.Grant{Role: role})
	}
	keys := func(name string) *clientv3.Client {
		c, err := r.certified(name).keys("")
		must.NoError(t, err)
		return c
	}
	leads := func(when string, between func(clientv3.LeaseID)) {
		c := keys("calm")
		lease, err := c.Grant(short(t), 60)
		if err == nil {
			between(lease.ID)
			_, err = c.Put(short(t), "/service/calm/leader", "a", clientv3.WithLease(lease.ID))
		}
		if err != nil {
			t.Errorf("%s: %v", when, err)
		}
	}
	leads("others reach for its fresh lease", func(id clientv3.LeaseID) {
		_, _ = keys("wild").Put(short(t), "/service/wild/k", "", clientv3.WithLease(id))
		_, _ = keys("reader").Revoke(short(t), id)
		_, _ = keys("wild").Revoke(short(t), id)
	})

	for _, port := range []string{r.etcd[0], r.http[0]} {
		for i := range 4500 {
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 89, 0, byte(1+i%200))}, Timeout: 10 * time.Second}
			if conn, err := d.Dial("tcp", port); err == nil {
				defer conn.Close()
			}
		}
		c := r.caller()
		c.server = port
		if code, text := c.call("GET", map[string]string{r.etcd[0]: "/livez", r.http[0]: "/healthz"}[port], "", nil); code != 200 {
			t.Errorf("silent strangers at %s: %s", port, text)
		}
		leads("silent strangers", func(clientv3.LeaseID) {})
	}

	for c, i := keys("wild"), 0; i < 200; i++ {
		_, _ = c.Grant(short(t), 600)
	}
	for who, told := range map[string]bool{"admin": true, "wild": true, "calm": false} {
		if _, status := r.certified(who).at(1).call("GET", "/v1/status?consistent=true", "", nil); strings.Contains(status, "of 256 used by wild") != told {
			t.Errorf("of the leases, another witness tells %s: %s", who, status)
		}
	}

	for _, fill := range [][2]string{{"wild", "/service/wild/"}, {"admin", "/elsewhere/"}} {
		c, err := keys(fill[0]), error(nil)
		for i := 0; i < 1000 && !errors.Is(err, rpctypes.ErrNoSpace); i++ {
			_, err = c.Put(short(t), fmt.Sprint(fill[1], i), strings.Repeat("x", 100<<10))
		}
		if !errors.Is(err, rpctypes.ErrNoSpace) {
			t.Errorf("%s meets no limit: %v", fill[0], err)
		}
		leads(fill[0]+" has stored all that it can", func(clientv3.LeaseID) {})
	}
	if _, status := r.admin.call("GET", "/v1/status", "", nil); !strings.Contains(status, "non-Patroni keys") {
		t.Errorf("the status has no word of it: %s", status)
	}
}
