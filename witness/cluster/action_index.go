package cluster

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// This file maintains the indexes of the actions. When a site fails, thousands of actions exist at
// once, so a rule about one host must not visit the actions of all others.

// storeAction adds or replaces an action, and updates the indexes.
func (s *Registry) storeAction(action *Action) {
	s.actions = s.actions.Set(action.ID, action)
	if action.isPending() {
		s.pendingActions = s.pendingActions.Set(action.ID, action)
	} else {
		s.pendingActions = s.pendingActions.Delete(action.ID)
	}
	list := append(withoutAction(s.actionsOn(action.Host), action.ID), action)
	slices.SortFunc(list, func(a, b *Action) int { return cmp.Compare(a.ID, b.ID) })
	s.setActionsOn(action.Host, list)
}

func (a *Action) isPending() bool { return a.Outcome == OutcomePending }

// withoutAction returns a copy of the list without the action that has the given ID.
func withoutAction(list []*Action, id string) []*Action {
	return slices.DeleteFunc(slices.Clone(list), func(a *Action) bool { return a.ID == id })
}

// actionsOn returns the stored actions on a host in the order of their IDs. The caller must not
// modify the list.
func (s *Registry) actionsOn(host string) []*Action {
	list, _ := s.actionsByHost.Get(host)
	return list
}

// PendingActionsOn returns those of [Registry.PendingActions] that concern one host.
func (s *Registry) PendingActionsOn(host string) (pending []*Action) {
	for _, action := range s.actionsOn(host) {
		if action.isPending() {
			pending = append(pending, action)
		}
	}
	return pending
}

// setActionsOn replaces the list that actionsOn returns, and moves the host in pruningOrder.
func (s *Registry) setActionsOn(host string, list []*Action) {
	if key, ok := pruningKey(s.actionsOn(host)); ok {
		s.pruningOrder = s.pruningOrder.Delete(key)
	}
	if key, ok := pruningKey(list); ok {
		s.pruningOrder = s.pruningOrder.Set(key, host)
	}
	if len(list) == 0 {
		s.actionsByHost = s.actionsByHost.Delete(host)
	} else {
		s.actionsByHost = s.actionsByHost.Set(host, list)
	}
}

// pruningKey returns the sort key for a host with the given actions, or false if none has finished.
// The host with the most finished actions comes first. In a tie, the host that reached that number
// first does.
func pruningKey(actions []*Action) (key string, ok bool) {
	finished, lastID := 0, ""
	for _, action := range actions {
		if !action.isPending() {
			finished++
			lastID = action.ID
		}
	}
	return fmt.Sprintf("%010d %s", math.MaxInt32-finished, lastID), finished > 0
}

// pruneActions drops one finished action if too many are stored. It picks the oldest action of the
// host that has the most, so that one flapping host cannot push out the records of all others.
func (s *Registry) pruneActions() {
	if s.actions.Len() <= keepActions {
		return
	}
	_, host, ok := s.pruningOrder.First()
	if !ok {
		return
	}
	finished := slices.DeleteFunc(slices.Clone(s.actionsOn(host)), (*Action).isPending)
	// The first action need not be the oldest, because IDs sort as text and get longer after a
	// restore.
	oldest := slices.MinFunc(finished, func(a, b *Action) int { return cmp.Compare(a.Index, b.Index) })
	s.actions = s.actions.Delete(oldest.ID)
	s.setActionsOn(host, withoutAction(s.actionsOn(host), oldest.ID))
}
