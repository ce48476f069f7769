package etcdapi

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/witness/kv"
)

// Version is the etcd version that the API claims. Patroni parses it as dot-separated integers. It
// uses watches from version 3.1, and the path /v3 from version 3.4.
const Version = "3.6.0"

// clusterService implements the read-only part of etcd's Cluster service. The membership of the
// witnesses cannot be changed through the etcd API.
type clusterService struct {
	pb.UnimplementedClusterServer
	*api
}

// MemberList returns the voting witnesses as etcd members.
func (m *clusterService) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if err := m.awaitReadBarrier(ctx, !r.Linearizable); err != nil {
		return nil, err
	}
	res := &pb.MemberListResponse{Header: m.headerAt(0)}
	for _, n := range m.backend.Members() {
		res.Members = append(res.Members, &pb.Member{
			ID:         n.ID,
			Name:       n.Name,
			ClientURLs: n.ClientURLs,
			PeerURLs:   n.PeerURLs,
		})
	}
	return res, nil
}

// maintenanceService implements the part of etcd's Maintenance service that applies to a witness.
type maintenanceService struct {
	pb.UnimplementedMaintenanceServer
	*api
}

// Alarm reports NOSPACE while the key space exceeds its quota. The alarm clears automatically when
// space is freed, so a request to disarm it changes nothing, and fails while the key space is still
// full. Alarms cannot be raised manually.
func (m *maintenanceService) Alarm(_ context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	store := m.backend.Store()
	res := &pb.AlarmResponse{Header: m.headerAt(store.Revision())}
	switch r.Action {
	case pb.AlarmRequest_GET:
		if m.isKeyspaceFull() && (r.Alarm == pb.AlarmType_NONE || r.Alarm == pb.AlarmType_NOSPACE) {
			res.Alarms = []*pb.AlarmMember{{MemberID: m.backend.Identity().MemberID, Alarm: pb.AlarmType_NOSPACE}}
		}
	case pb.AlarmRequest_DEACTIVATE:
		if m.isKeyspaceFull() && r.Alarm == pb.AlarmType_NOSPACE {
			return nil, status.Errorf(codes.FailedPrecondition,
				"quorate: cannot disarm the NOSPACE alarm, because %d bytes are in use and the quota is %d. "+
					"Delete keys and compact old revisions. The alarm then clears automatically",
				store.Size(), m.limits.QuotaBytes)
		}
	default:
		return nil, status.Error(codes.Unimplemented, "quorate: etcd alarms cannot be raised manually")
	}
	return res, nil
}

// Status returns the local view of this witness. A missing Raft leader and an exceeded quota are
// listed as errors in the response.
func (m *maintenanceService) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	st, store := m.backend.Status(), m.backend.Store()
	res := &pb.StatusResponse{
		Header:           m.headerAt(store.Revision()),
		Version:          Version,
		DbSize:           store.Size(),
		DbSizeInUse:      store.Size(),
		DbSizeQuota:      m.limits.QuotaBytes,
		Leader:           st.LeaderID,
		RaftIndex:        st.AppliedIndex,
		RaftAppliedIndex: st.AppliedIndex,
		RaftTerm:         st.Term,
	}
	if !st.HasLeader {
		res.Errors = append(res.Errors, rpctypes.ErrorDesc(rpctypes.ErrGRPCNoLeader))
	}
	if m.isKeyspaceFull() {
		res.Errors = append(res.Errors, fmt.Sprintf("memberID:%d alarm:NOSPACE", m.backend.Identity().MemberID))
	}
	return res, nil
}

// MoveLeader transfers the Raft leadership to another witness. Unlike in etcd, any witness accepts
// the request, not only the leader.
func (m *maintenanceService) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if !slices.ContainsFunc(m.backend.Members(), func(n Member) bool { return n.ID == r.TargetID }) {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	if err := m.backend.MoveLeader(ctx, r.TargetID); err != nil {
		return nil, toStatus(err)
	}
	return &pb.MoveLeaderResponse{Header: m.currentHeader()}, nil
}

// Defragment succeeds without doing anything, because the state is in memory.
func (m *maintenanceService) Defragment(context.Context, *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{Header: m.currentHeader()}, nil
}

// HashKV returns a checksum of all keys at a revision. The checksum is equal on all witnesses that
// have reached that revision and have not compacted it. The cost is proportional to the number of
// keys and of changes since the revision.
func (m *maintenanceService) HashKV(_ context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	store := m.backend.Store()
	rev := r.Revision
	if rev <= 0 {
		rev = store.Revision()
	}
	all := []byte{0}
	res, err := store.Range(kv.RangeRequest{Key: all, RangeEnd: all, Revision: rev})
	if err != nil {
		return nil, toStatus(err)
	}
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	var numbers [6 * 8]byte
	for _, k := range res.KVs {
		keyLen, valueLen := int64(len(k.Key)), int64(len(k.Value))
		for i, n := range [...]int64{keyLen, valueLen, k.CreateRevision, k.ModRevision, k.Version, k.Lease} {
			binary.LittleEndian.PutUint64(numbers[8*i:], uint64(n))
		}
		for _, part := range [...][]byte{numbers[:], k.Key, k.Value} {
			_, _ = sum.Write(part) // Writing to a hash never fails.
		}
	}
	return &pb.HashKVResponse{
		Header:          m.headerAt(store.Revision()),
		Hash:            sum.Sum32(),
		CompactRevision: store.CompactRevision(),
		HashRevision:    rev,
	}, nil
}
