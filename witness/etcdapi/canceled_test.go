package etcdapi

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/quorate/quorate/internal/connlimit"
)

// A client can time out before the witness reads its request. That client has exceeded no limit.
func TestCanceledRequestIsNotCountedAsRejected(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	t.Run("rate limit", func(t *testing.T) {
		a := &api{
			connLimiter: new(connlimit.Limiter),
			onDenied:    func(_, cause, _ string) { t.Errorf("a refusal was recorded: %s", cause) },
		}
		err := a.throttleRequest(ctx, newAccount("pg1", User{QuotaShares: 1}), &pb.LeaseGrantRequest{})
		if !errors.Is(err, rpctypes.ErrGRPCCanceled) {
			t.Errorf("got %v, want a cancellation", err)
		}
	})
	t.Run("overload", func(t *testing.T) {
		limiter := overloadLimiter{grantSlots: make(chan struct{}, overloadSlots)}
		// A select chooses among its ready cases at random, so one attempt is not enough.
		for range overloadSlots {
			_ = limiter.acquireGrantSlot(ctx)
		}
		if load := limiter.loadUsage(); load.Used != 0 {
			t.Errorf("an idle witness reports a load of %d of %d", load.Used, load.Limit)
		}
	})
}
