package risk

import (
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/whatif"
)

// assessStorage runs the rules about a GlusterFS volume or a Ceph cluster. Unlike other third
// parties, such storage has known members, so it is not a single point of failure in itself.
func (a *analyzer) assessStorage(t *service.ThirdParty, storage *whatif.Storage) {
	component := service.KindThirdParty.Named(t.Name)
	stopped, uncertain := a.findServicesNeeding(component)
	base := finding{
		component:       component,
		command:         "witnessctl check list " + t.Check,
		services:        slices.Concat(stopped, uncertain),
		needsFullAccess: true,
	}
	if warnings := storage.Layout.Warnings; len(warnings) > 0 {
		f := base
		f.kind = KindUnsafeStorage
		f.text = "Storage " + t.Name + " has " + textutil.FormatCount(len(warnings), "unsafe setting") +
			", which puts {services} at risk."
		f.detail, f.remedy = warnings[0].Text, warnings[0].Remedy
		a.addRisk(f)
	}
	if storage.State == api.StorageUnknown || storage.Layout.ID == "" {
		a.markUndecided(component, KindUnsafeStorage, KindDegradedStorage)
	}
	if storage.State != api.StorageUnknown && storage.State != api.StorageHealthy {
		f := base
		f.kind = KindDegradedStorage
		problem := "is " + storage.State
		switch storage.State {
		case api.StorageSuspect:
			problem = "may be down"
		case api.StorageSplitBrain:
			problem = "has files in split-brain"
		}
		f.text = "Storage " + t.Name + " " + problem + ", which puts {services} at risk."
		f.detail = storage.Text
		f.remedy = "Repair the storage, and wait until all copies are current."
		a.addRisk(f)
	}
	a.assessStorageFailures(base, storage)
}

// assessStorageFailures reports each component whose loss alone stops a storage system. base has the
// fields that all findings about the storage share.
func (a *analyzer) assessStorageFailures(base finding, storage *whatif.Storage) {
	name := base.component.Name()
	base.kind = KindStorageQuorum
	unknown := base
	for _, lost := range storage.Components() {
		if !a.pacer.mayContinue() {
			return
		}
		f := base
		f.component, f.subject = lost, name+"/"+string(lost)
		switch impact := a.whatif.Lose(lost).Impact(base.component); impact.Outcome {
		case forecast.OutcomeStops:
			f.text = "Losing " + lost.Describe() + " would stop storage " + name + ", and therefore {services}."
			f.detail = impact.Reason
			f.remedy = "Keep the data at two sites and the arbiter brick or tiebreaker monitor at a third site."
			if storage.State != api.StorageHealthy {
				f.remedy = "Start the storage nodes that are down."
			}
			f.command = whatifCommand(lost)
			a.addRisk(f)
		case forecast.OutcomeUnknown, forecast.OutcomeAlreadyDown:
			a.undecidedIDs[f.id()] = true
			unknown.detail = impact.Reason
		}
	}
	if unknown.detail == "" {
		return
	}
	unknown.subject = name
	unknown.text = "It is unknown which failures would stop storage " + name + ", which is used by {services}."
	unknown.remedy = "Make sure that the storage is healthy and has no unsafe settings. " +
		"Check that the agents report its state."
	if unplaced := storage.UnplacedAddresses(); len(unplaced) > 0 {
		unknown.remedy = "Add these storage nodes to `hosts`, " +
			"each with its `site`: " + textutil.JoinFirst(unplaced, 5) + "."
	}
	a.addUnknown(unknown)
}
