package main

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/must"
)

// fakeLeaseClient fails each renewal with err, and grants the lease 2.
type fakeLeaseClient struct {
	clientv3.Lease
	err error
}

func (l fakeLeaseClient) KeepAliveOnce(context.Context, clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	return nil, l.err
}

func (fakeLeaseClient) Grant(context.Context, int64) (*clientv3.LeaseGrantResponse, error) {
	return &clientv3.LeaseGrantResponse{ID: 2}, nil
}

func TestMemberKeepsItsLeaseUnlessExpired(t *testing.T) {
	for err, want := range map[error]clientv3.LeaseID{rpctypes.ErrNoLeader: 1, rpctypes.ErrLeaseNotFound: 2} {
		m := &member{lease: 1}
		_ = m.renewLease(t.Context(), &clientv3.Client{Lease: fakeLeaseClient{err: err}})
		must.Equal(t, m.lease, want, err)
	}
}
