package main

import (
	"context"
	"errors"
	"slices"
	"sync"
)

var errReadOnly = errors.New("this member is read-only")

// storage simulates PostgreSQL as a log of rows with synchronous replication. A row is a number
// that is unique in the demo. The rows survive a power-off.
type storage struct {
	mu        sync.Mutex
	rows      []int64
	isPrimary bool
	// syncStandby is PostgreSQL's synchronous_standby_names. If it is set, a commit waits until the
	// standby has confirmed its row.
	syncStandby string
	confirmed   int           // confirmed is the number of rows that the standby has stored.
	changed     chan struct{} // changed is closed and replaced at every change.
}

// update runs change under the lock and wakes all callers of waitFor.
func (s *storage) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// waitFor waits until isDone, which runs under the lock, returns true.
func (s *storage) waitFor(ctx context.Context, isDone func() bool) error {
	for {
		s.mu.Lock()
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		done, changed := isDone(), s.changed
		s.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// commit stores a row, and returns nil only if the commit may be acknowledged.
func (s *storage) commit(ctx context.Context, row int64) error {
	position := 0
	s.update(func() {
		if s.isPrimary {
			s.rows = append(s.rows, row)
			position = len(s.rows)
		}
	})
	var wasDemoted bool
	err := s.waitFor(ctx, func() bool {
		wasDemoted = position == 0 || !s.isPrimary
		return wasDemoted || s.syncStandby == "" || s.confirmed >= position
	})
	if wasDemoted {
		return errReadOnly
	}
	return err
}

// position is the end of a log. Rows are unique, so two logs with the same last row at the same
// place are equal up to there.
type position struct {
	Length int   `json:"length"`
	Last   int64 `json:"last"`
	// IsReadReplica marks a position that confirms no commit. A read replica is never promoted, so
	// a commit that only the read replica had stored would be lost in a failover.
	IsReadReplica bool `json:"read_replica"`
}

// batch tells a standby to keep its first Keep rows and to append Rows.
type batch struct {
	Keep int     `json:"keep"`
	Rows []int64 `json:"rows"`
}

// state returns the end of the log, the role, and the name of the synchronous standby.
func (s *storage) state() (end position, isPrimary bool, syncStandby string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if end.Length = len(s.rows); end.Length > 0 {
		end.Last = s.rows[end.Length-1]
	}
	return end, s.isPrimary, s.syncStandby
}

// nextBatch treats a standby's position as its confirmation, and returns the next rows as soon as
// there are any. A standby that has diverged gets all rows again, which has the effect of
// pg_rewind.
func (s *storage) nextBatch(ctx context.Context, standby position) (next batch, err error) {
	s.update(func() {
		isInRange := standby.Length > 0 && standby.Length <= len(s.rows)
		if isInRange && s.rows[standby.Length-1] == standby.Last {
			next.Keep = standby.Length
		}
		if !standby.IsReadReplica {
			s.confirmed = next.Keep
		}
	})
	var isPrimary bool
	err = s.waitFor(ctx, func() bool {
		if isPrimary = s.isPrimary; isPrimary {
			next.Rows = slices.Clone(s.rows[min(next.Keep, len(s.rows)):])
		}
		return !isPrimary || len(next.Rows) > 0
	})
	if !isPrimary {
		return next, errReadOnly
	}
	return next, err
}

// applyBatch applies a batch, unless this member has been promoted in the meantime.
func (s *storage) applyBatch(next batch) {
	s.update(func() {
		if !s.isPrimary {
			s.rows = append(s.rows[:next.Keep], next.Rows...)
		}
	})
}

func (s *storage) promote(syncStandby string) {
	s.update(func() {
		s.isPrimary = true
		s.syncStandby = syncStandby
		s.confirmed = 0
	})
}

func (s *storage) demote() { s.update(func() { s.isPrimary = false }) }

func (s *storage) setSyncStandby(name string) { s.update(func() { s.syncStandby = name }) }

// awaitStandby waits until the standby has every row that is stored now.
func (s *storage) awaitStandby(ctx context.Context) error {
	end, _, _ := s.state()
	return s.waitFor(ctx, func() bool { return s.confirmed >= end.Length })
}

// countMissing returns how many of the given rows are not stored here.
func (s *storage) countMissing(rows []int64) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(rows), func(row int64) bool { return slices.Contains(s.rows, row) }))
}
