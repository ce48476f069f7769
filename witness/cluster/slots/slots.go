// Package slots determines whether the logical replication slots of a PostgreSQL primary would
// survive a failover. A slot survives only if every replica that can be promoted is seen to have a
// usable copy. Either Patroni maintains the copies (permanent slots), or PostgreSQL 17 and later do
// (failover slots).
//
// Start reading at [Evaluate].
package slots

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// Evaluate returns the logical replication slots of the cluster's primary, each with its fate in a
// failover. reports has the recent report of each member that has one, by the name of the member.
// Temporary slots are omitted, because they end with their session in any case.
func Evaluate(s *cluster.Registry, c *cluster.Cluster, reports map[string]*api.PostgresReport) api.LogicalSlots {
	out := api.LogicalSlots{Cluster: c.Name, Slots: []api.LogicalSlot{}}
	primary, err := findPrimary(c, reports)
	if err != nil {
		out.Unknown = err.Error()
		return out
	}
	out.Primary = primary
	e := evaluator{reports: reports, isPatroni: c.Traits().PatroniAPI}
	for _, spec := range c.Spec.Members {
		member := c.MemberNamed(spec.Name)
		if spec.Name != primary && (member == nil || !member.NoFailover) {
			e.candidates = append(e.candidates, spec.Name)
		}
	}
	if e.isPatroni && len(reports[primary].Slots) > 0 {
		if key := s.KV.Get(c.Spec.Prefix() + "config"); key != nil {
			e.permanent = parsePermanentSlots(key.Value)
		}
	}
	for _, slot := range reports[primary].Slots {
		if !slot.Temporary {
			out.Slots = append(out.Slots, e.evaluateSlot(slot))
		}
	}
	return out
}

// findPrimary returns the member whose slots are in use. It returns an error unless that member has
// recently reported that it is not in recovery.
func findPrimary(c *cluster.Cluster, reports map[string]*api.PostgresReport) (string, error) {
	var writable []string
	for _, m := range c.Spec.Members {
		if r := reports[m.Name]; r != nil && !r.InRecovery {
			writable = append(writable, m.Name)
		}
	}
	switch {
	case !c.Traits().SinglePrimary && len(writable) == 1: // Only the resource manager knows the primary.
		return writable[0], nil
	case !c.Traits().SinglePrimary:
		return "", fmt.Errorf("the primary is unknown, because %d members have recently reported being the primary",
			len(writable))
	case c.LacksLivePrimary():
		return "", errors.New("the cluster has no primary")
	case reports[c.Primary] == nil:
		return "", fmt.Errorf("no agent has recently reported the replication slots of the primary %s", c.Primary)
	case !slices.Contains(writable, c.Primary):
		return "", fmt.Errorf("the witnesses consider %s the primary, "+
			"but its agent last reported it as a standby", c.Primary)
	}
	return c.Primary, nil
}

// permanentSlot is an entry under `slots` in Patroni's dynamic configuration.
type permanentSlot struct {
	Type     string `json:"type"`
	Database string `json:"database"`
	Plugin   string `json:"plugin"`
}

// parsePermanentSlots returns the permanent slots in Patroni's dynamic configuration, by name. It
// follows ClusterConfig.permanent_slots and Cluster.use_slots in patroni/dcs/__init__.py.
func parsePermanentSlots(config []byte) map[string]permanentSlot {
	var doc struct {
		LongName   map[string]permanentSlot `json:"permanent_replication_slots"`
		ShortName  map[string]permanentSlot `json:"permanent_slots"`
		Slots      map[string]permanentSlot `json:"slots"`
		PostgreSQL struct {
			UseSlots json.RawMessage `json:"use_slots"`
		} `json:"postgresql"`
	}
	_ = json.Unmarshal(config, &doc) // Like Patroni, this skips invalid entries and keeps the others.
	switch {
	case slices.Contains([]string{"false", "null", "0"}, string(doc.PostgreSQL.UseSlots)):
		return nil
	case len(doc.LongName) > 0:
		return doc.LongName
	case len(doc.ShortName) > 0:
		return doc.ShortName
	}
	return doc.Slots
}

// evaluator has the facts about one cluster that determine the fate of its slots.
type evaluator struct {
	reports    map[string]*api.PostgresReport
	candidates []string // candidates lists the members that a failover may promote.
	isPatroni  bool
	permanent  map[string]permanentSlot
}

// isPermanent reports whether Patroni copies the slot to the replicas.
func (e *evaluator) isPermanent(slot api.ReportedSlot) bool {
	p, isListed := e.permanent[slot.Name]
	matches := p.Database == slot.Database && p.Plugin == slot.Plugin
	return isListed && matches && p.Type != "physical"
}

// evaluateSlot returns the fate of one slot of the primary.
func (e *evaluator) evaluateSlot(slot api.ReportedSlot) api.LogicalSlot {
	out := api.LogicalSlot{
		Name:     slot.Name,
		Database: slot.Database,
		Plugin:   slot.Plugin,
		Active:   slot.Active,
		Survives: api.SlotIsLost,
	}
	switch {
	case slot.Invalidated != "":
		out.Reason = fmt.Sprintf("slot %s is already invalidated on the primary (%s) and can no longer be used",
			slot.Name, slot.Invalidated)
		out.Remedy = "Create the slot again, and resynchronize its consumer"
	case slot.Failover || e.isPermanent(slot):
		e.evaluateCopies(slot, &out)
	case e.isPatroni:
		out.Reason = slot.Name + " is not copied to the replicas. " +
			"It is neither a permanent slot in Patroni's configuration nor a PostgreSQL failover slot"
		out.Remedy = fmt.Sprintf("Run `patronictl edit-config`, and add `%s: {type: logical, database: %s, plugin: "+
			"%s}` under `slots`. Keep `postgresql.use_slots` on", slot.Name, slot.Database, slot.Plugin)
	default:
		out.Reason = slot.Name + " is not copied to the replicas, because it is not a failover slot"
		out.Remedy = "Use PostgreSQL 17 or later, and turn on sync_replication_slots. " +
			"Then create the slot with the option `failover`"
	}
	return out
}

// evaluateCopies fills in the fate of a slot that should have a copy on every candidate. One
// unusable copy is enough to lose the slot, because a failover may promote any candidate.
func (e *evaluator) evaluateCopies(slot api.ReportedSlot, out *api.LogicalSlot) {
	checkCopy := checkPermanentCopy
	if slot.Failover {
		checkCopy = CheckSyncedCopy
	}
	var unreported []string
	for _, member := range e.candidates {
		report := e.reports[member]
		if report == nil || !report.InRecovery {
			unreported = append(unreported, member)
			continue
		}
		if err := checkCopy(slot.Name, report.Slots); err != nil {
			out.Reason = fmt.Sprintf("on replica %s, slot %s", member, err)
			out.Remedy = "If the slot was created recently, wait for it to synchronize. " +
				"Otherwise, check the logs of PostgreSQL and its cluster manager on " + member
			if errors.Is(err, errLeftOver) {
				out.Remedy = "Call pg_drop_replication_slot for this slot on " + member
			}
			return
		}
		if !report.HotStandbyFeedback {
			out.Reason = fmt.Sprintf("hot_standby_feedback is off on %s. "+
				"VACUUM on the primary can therefore invalidate that replica's copy of slot %s", member, slot.Name)
			out.Remedy = "Turn on hot_standby_feedback on " + member
			return
		}
	}
	switch {
	case len(e.candidates) == 0:
		out.Survives = api.SlotUnknown
		out.Reason = "there is no copy of the slot to check, because the cluster has no replica that can be promoted"
	case len(unreported) > 0:
		out.Survives = api.SlotUnknown
		out.Reason = "there is no recent report about the copy of the slot on " + strings.Join(unreported, ", ")
	default:
		out.Survives = api.SlotSurvives
		out.Reason = "the slot has a copy on " + strings.Join(e.candidates, ", ")
	}
}

// checkPermanentCopy returns an error unless a replica's slots include a usable copy of the named
// permanent slot of Patroni.
func checkPermanentCopy(name string, onReplica []api.ReportedSlot) error {
	i := slices.IndexFunc(onReplica, func(s api.ReportedSlot) bool { return s.Name == name })
	switch {
	case i < 0:
		return errors.New(name + " is missing, because Patroni has not copied it yet")
	case onReplica[i].Invalidated != "":
		return errors.New(name + " is invalidated: " + onReplica[i].Invalidated)
	case onReplica[i].Temporary:
		return errors.New(name + " is a temporary slot instead of Patroni's permanent copy")
	}
	return nil
}

// errLeftOver follows the name of a slot that PostgreSQL never replaces with a synchronized copy.
var errLeftOver = errors.New("is an outdated slot from this replica's time as primary. It stops PostgreSQL from " +
	"copying the current slot. After a promotion, it would resend changes that the consumer already has")

// CheckSyncedCopy returns an error unless a replica's slots include a copy of the named failover
// slot from which logical replication could continue after a promotion. Failover slots exist in
// PostgreSQL 17 and later.
func CheckSyncedCopy(name string, onReplica []api.ReportedSlot) error {
	i := slices.IndexFunc(onReplica, func(s api.ReportedSlot) bool { return s.Name == name })
	switch {
	case i < 0:
		return errors.New(name + " is missing (check sync_replication_slots)")
	case !onReplica[i].Synced:
		return fmt.Errorf("%s %w", name, errLeftOver)
	case onReplica[i].Invalidated != "":
		return errors.New(name + " is invalidated: " + onReplica[i].Invalidated)
	case onReplica[i].Temporary:
		return errors.New(name + " is still temporary, so a promotion would drop it. This copy becomes permanent " +
			"after the consumer reads more changes from the primary")
	}
	return nil
}
