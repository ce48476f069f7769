package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"quorate/witness"
)

// OutcomeTime is how long a witness tries to learn what became of an entry of a configuration.
const OutcomeTime = 30 * time.Second

const (
	outcomePause = 200 * time.Millisecond
	outcomeAlone = 10 * time.Second // without a quorum: longer than an election takes
)

// commit brings a change of the configuration of s into the log, and returns its version.
func (a *API) commit(ctx context.Context, s *witness.State, c witness.Configure) (uint64, error) {
	var res witness.Result
	var err error
	entries := s.ConfigEntries(c, rand.Text())
	patient := s.Level >= 2 && a.b.Node().Quorum // before that level, an entry that comes twice is not recognised
	for i, cmd := range entries {
		if !patient {
			res, err = a.propose(ctx, cmd)
		} else if res, err = a.insist(ctx, cmd); unanswered(err) && i < len(entries)-1 {
			err = errorf(witness.CodeNoQuorum, "the witnesses lost their majority while the configuration was on its way, so nothing is applied: apply again when they have one")
		}
		if err != nil {
			return 0, err
		}
	}
	return res.ID, nil
}

// insist proposes a command that counts once until the log has answered. A slow log, or another
// leader, is no reason to leave somebody in doubt; only a majority that stays away is.
func (a *API) insist(ctx context.Context, cmd witness.Command) (witness.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, OutcomeTime)
	defer cancel()
	for {
		res, err := a.propose(ctx, cmd)
		if !unanswered(err) {
			return res, err
		}
		if res.Index != 0 && res.Err == nil { // the leader has applied it, and this witness lags
			return res, nil
		}
		select {
		case <-time.After(outcomePause):
		case <-ctx.Done():
		}
		if n := a.b.Node(); ctx.Err() != nil || n.Lost() > outcomeAlone {
			return res, errorf(witness.CodeNoQuorum, "no majority of the witnesses answered in time, so the configuration may or may not be applied: apply again when they have one, which does no harm")
		}
	}
}

func unanswered(err error) bool {
	return err != nil && (witness.ErrorCode(err) == witness.CodeNoQuorum || errors.Is(err, context.DeadlineExceeded))
}
