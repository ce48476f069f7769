package forecast

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/kv"
)

// patroniModel simulates a failure in a Patroni cluster, whose replicas race for the leader key
// after the witnesses have deleted it.
type patroniModel struct{ defaultModel }

// scheduleFailure first lowers the recorded position of the primary to the position that replicas
// are required to have, and then schedules the default events.
func (m patroniModel) scheduleFailure(t *trial) {
	// A replica that lacks only what the primary wrote after the replica's last report has caught
	// up by now.
	if written := t.original.RequiredPosition(t.State.Now); written != t.original.Position {
		status := fmt.Appendf(nil, `{"optime":%d}`, max(written, 1))
		key := []byte(t.original.Spec.Prefix() + "status")
		t.apply(cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: key, Value: status})})
	}
	m.defaultModel.scheduleFailure(t)
}

// promotionTime adds the time for which candidates wait for the REST API of the failed primary.
// They do not wait if the witnesses have replaced that primary's member key with a marker that
// shows it as fenced.
func (patroniModel) promotionTime(t *trial) time.Duration {
	if patroni.IsMarkedFenced(&t.State.Registry, t.original, t.member) {
		return promoteTime
	}
	return promoteTime + raceTime
}

// primaryReleased simulates what follows the deletion of the leader key. With quorum commit, the
// witnesses wait until the surviving standbys have stopped replicating, which they see after about
// two loops of Patroni.
func (patroniModel) primaryReleased(t *trial) {
	// A failed standby does not respond during the leader race, even while its member key exists.
	expire := cluster.LeaseExpire{Term: t.State.Term}
	for _, m := range t.currentCluster().Members {
		if m.Name != t.member && t.losesMember(m.Name) {
			expire.IDs = append(expire.IDs, m.Lease)
		}
	}
	t.apply(expire)
	c := t.currentCluster()
	// There is nothing to wait for unless the primary was released without a power-off and used
	// quorum commit.
	if former := c.FormerPrimaryAwaitingSuccessor(); former == nil || former.Succession.Quorum == 0 {
		return
	}
	loop := time.Duration(min(cmp.Or(c.Settings.RenewInterval, 10), 3600)) * time.Second
	t.events = append(t.events, scheduledEvent{t.elapsedTime() + loop + raceTime, func() {
		for _, m := range c.Members {
			if !t.losesMember(m.Name) && m.Healthy() {
				// Positions are reported at different moments, so each standby is assumed to be up
				// to date.
				t.apply(cluster.MemberProbe{
					Witness:  t.Self(),
					Cluster:  c.Name,
					Epoch:    c.Epoch,
					Member:   m.Name,
					Finding:  cluster.ProbeDetached,
					Position: 1,
				})
			}
		}
	}})
	slices.SortStableFunc(t.events, func(a, b scheduledEvent) int { return cmp.Compare(a.after, b.after) })
}
