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

type patroniModel struct{ defaultModel }

func (m patroniModel) fail(t *trial) {
	// A replica that lacks only what the primary wrote after the replica's last report has caught up by now.
	if written := t.was.RequiredPosition(t.State.Now); written != t.was.Position {
		status := fmt.Appendf(nil, `{"optime":%d}`, max(written, 1))
		t.apply(cluster.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(t.was.Spec.Prefix() + "status"), Value: status})})
	}
	m.defaultModel.fail(t)
}

func (patroniModel) promotionTime(t *trial) time.Duration {
	if patroni.IsMarkedFenced(&t.State.Registry, t.was, t.member) {
		return promoteTime
	}
	return promoteTime + raceTime
}

// released adds the signs that follow a release. With quorum commit, the witnesses wait until the
// surviving standbys have stopped replicating, which they see after about two loops of Patroni.
func (patroniModel) released(t *trial) {
	// A lost standby does not answer in the race, even while its key exists.
	expire := cluster.LeaseExpire{Term: t.State.Term}
	for _, m := range t.cluster().Members {
		if m.Name != t.member && t.loses(m.Name) {
			expire.IDs = append(expire.IDs, m.Lease)
		}
	}
	t.apply(expire)
	c := t.cluster()
	if former := c.FormerPrimaryAwaitingSuccessor(); former == nil || former.Succession.Quorum == 0 {
		return
	}
	loop := time.Duration(min(cmp.Or(c.Settings.RenewInterval, 10), 3600)) * time.Second
	t.signs = append(t.signs, sign{t.spent() + loop + raceTime, func() {
		for _, m := range c.Members {
			if !t.loses(m.Name) && m.Healthy() {
				// Positions are reported at different moments, so each standby is taken to be up to date.
				t.apply(cluster.MemberProbe{Witness: t.Self(), Cluster: c.Name, Epoch: c.Epoch, Member: m.Name, Finding: cluster.ProbeDetached, Position: 1})
			}
		}
	}})
	slices.SortStableFunc(t.signs, func(a, b sign) int { return cmp.Compare(a.after, b.after) })
}
