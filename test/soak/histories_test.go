//go:build integration

package soak

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// A witness keeps at least this many events and key revisions.
const (
	retainedEvents    = 2000
	retainedRevisions = 10000
)

// fillHistories gives the witnesses as many events and key revisions as they have after days of
// operation. These histories would otherwise grow for the whole run, which looks like a leak, and
// would never be compacted. The entries are smaller than typical ones, so their later replacement
// does not free memory that could hide a leak.
func (r *run) fillHistories(t *testing.T) {
	leader, tls := r.witnesses.WaitLeader(t), r.witnesses.Admin.TLS()
	keys := etcdclient.NewTLS(t, leader.Host, tls, leader.Addr(lab.EtcdPort))
	defer keys.Close()
	repeatUntilDone(t, 32, func(ctx context.Context) error {
		response, err := keys.Put(ctx, "/soak", strings.Repeat("x", 150))
		if err != nil {
			return err
		}
		return lab.ErrorUnless(response.Header.Revision > retainedRevisions, "the key history is not full")
	})

	client := leader.Host.APIClient(lab.DefaultTimeout, tls)
	repeatUntilDone(t, 8, func(ctx context.Context) error {
		for _, action := range []string{"pause", "resume"} {
			url := leader.URL() + "/v1/clusters/" + redisName + "/" + action
			if err := client.CallOK(ctx, "POST", url, `{"reason": "soak"}`, nil); err != nil {
				return err
			}
		}
		var body struct{ Events []*api.Event }
		url := fmt.Sprint(leader.URL(), "/v1/events?limit=1&since=", retainedEvents)
		if err := client.CallOK(ctx, "GET", url, "", &body); err != nil {
			return err
		}
		return lab.ErrorUnless(len(body.Events) > 0, "the event history is not full")
	})
}

// repeatUntilDone calls attempt in several goroutines, until it has returned nil in each of them.
func repeatUntilDone(t *testing.T, goroutines int, attempt func(context.Context) error) {
	errs := make([]error, goroutines)
	var running sync.WaitGroup
	for i := range errs {
		running.Go(func() {
			errs[i] = lab.PollEvery(t.Context(), recoveryTimeout, 10*time.Millisecond, "full histories", attempt)
		})
	}
	running.Wait()
	for _, err := range errs {
		must.NoError(t, err)
	}
}
