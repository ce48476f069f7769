package fakeec2

import (
	"slices"
	"sync"
	"time"
)

const (
	// shutdownTime is added to a stop that lets the operating system shut down.
	shutdownTime = 2 * time.Minute
	// stuckTime is added to the stop of an instance whose physical host has failed.
	stuckTime = 5 * time.Minute
	// hibernationDelay is how long after a start an instance is not ready to hibernate.
	hibernationDelay = 2 * time.Minute
	// spotNoticeTime is the time between the notice of a Spot interruption and the interruption.
	spotNoticeTime = 2 * time.Minute

	reasonStop        = "Client.UserInitiatedShutdown"
	reasonHibernation = "Client.UserInitiatedHibernate"
	reasonSpot        = "Server.SpotInstanceShutdown"
)

// Status is the true condition of an instance from a certain time on.
type Status struct {
	Since  time.Time
	State  string // State is the name that the API uses, such as "stopping".
	Reason string // Reason is the code of the state reason, if there is one.
	// CanWrite is true if the guest executes, or has saved memory from which it would continue.
	CanWrite bool
}

// Instance is an EC2 instance, which initially runs. Set its fields before the first request.
type Instance struct {
	ID, Type, Zone, HostID string
	Address, MAC           string
	Tags                   map[string]string

	HasStopProtection, HasHibernation, HasAutoRecovery bool
	HasInstanceStore, HasInstanceStoreRoot             bool
	// SpotRequestType is "one-time" or "persistent" for a Spot Instance.
	SpotRequestType string

	// StopTime and StartTime are how long the states "stopping" and "pending" last.
	StopTime, StartTime time.Duration

	mu sync.Mutex
	// timeline is ordered by time, and includes the changes that EC2 has planned for the future.
	timeline []Status
}

// StatusAt returns the true status at a time in the past, or the planned one at a later time.
func (i *Instance) StatusAt(at time.Time) Status {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.findStatus(at)
}

// Timeline returns all past and planned changes of the status.
func (i *Instance) Timeline() []Status {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.timeline)
}

func (i *Instance) findStatus(at time.Time) Status {
	for _, status := range slices.Backward(i.timeline) {
		if !status.Since.After(at) {
			return status
		}
	}
	return Status{State: "running", CanWrite: true}
}

// changeStatus replaces the planned changes with those that plan returns, unless it returns none.
// The result is the state before the change.
func (i *Instance) changeStatus(plan func(current Status, now time.Time) []Status) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	now := time.Now()
	current := i.findStatus(now)
	if changes := plan(current, now); changes != nil {
		i.timeline = slices.DeleteFunc(i.timeline, func(status Status) bool { return status.Since.After(now) })
		i.timeline = append(i.timeline, changes...)
	}
	return current.State
}

// Stop stops a running instance, and returns its previous state. The guest can write until the stop
// is complete. An Auto Scaling group then terminates the instance.
func (i *Instance) Stop(skipShutdown bool) string {
	return i.changeStatus(func(current Status, now time.Time) []Status {
		if current.State != "running" {
			return nil
		}
		end := now.Add(i.StopTime)
		if !skipShutdown {
			end = end.Add(shutdownTime)
		}
		if !current.CanWrite {
			end = end.Add(stuckTime)
		}
		changes := []Status{{now, "stopping", reasonStop, true}, {end, "stopped", reasonStop, false}}
		if i.Tags["aws:autoscaling:groupName"] != "" {
			changes = append(changes, Status{end.Add(time.Minute), "terminated", reasonStop, false})
		}
		return changes
	})
}

// Start starts a stopped instance, and returns its previous state.
func (i *Instance) Start() string {
	return i.changeStatus(func(current Status, now time.Time) []Status {
		if current.State != "stopped" {
			return nil
		}
		return i.planStart(now)
	})
}

func (i *Instance) planStart(at time.Time) []Status {
	return []Status{{at, "pending", "", true}, {at.Add(i.StartTime), "running", "", true}}
}

// Hibernate saves the memory of a running instance and stops it, if the instance is ready for that.
func (i *Instance) Hibernate() {
	i.changeStatus(func(current Status, now time.Time) []Status {
		if !i.HasHibernation || !hasRunFor(current, hibernationDelay) {
			return nil
		}
		return []Status{
			{now, "stopping", reasonHibernation, true}, {now.Add(i.StopTime), "stopped", reasonHibernation, true},
		}
	})
}

// Interrupt stops a persistent Spot Instance that has run for at least the time of the notice. EC2
// starts the instance again after the given pause.
func (i *Instance) Interrupt(pause time.Duration) {
	i.changeStatus(func(current Status, now time.Time) []Status {
		if i.SpotRequestType != "persistent" || !hasRunFor(current, spotNoticeTime) {
			return nil
		}
		end := now.Add(i.StopTime)
		changes := []Status{{now, "stopping", reasonSpot, true}, {end, "stopped", reasonSpot, false}}
		return append(changes, i.planStart(end.Add(pause))...)
	})
}

func hasRunFor(current Status, duration time.Duration) bool {
	return current.State == "running" && time.Since(current.Since) >= duration
}

// FailHost ends the guest of a running instance, whose state remains "running". Automatic recovery
// boots the guest on another host after the given pause.
func (i *Instance) FailHost(pause time.Duration) {
	i.changeStatus(func(current Status, now time.Time) []Status {
		if current.State != "running" {
			return nil
		}
		changes := []Status{{now, "running", "", false}}
		if i.HasAutoRecovery {
			changes = append(changes, Status{now.Add(pause), "running", "", true})
		}
		return changes
	})
}

// Terminate ends an instance for good. The guest can write until the termination is complete.
func (i *Instance) Terminate() {
	i.changeStatus(func(current Status, now time.Time) []Status {
		if current.State == "terminated" {
			return nil
		}
		return []Status{
			{now, "shutting-down", reasonStop, current.CanWrite},
			{now.Add(i.StopTime), "terminated", reasonStop, false},
		}
	})
}
