package fencing

import "context"

// Placement is where a virtualization platform or a cloud runs a VM. A field is empty if the
// platform does not report it.
type Placement struct {
	// Hypervisor is the platform's name for the physical machine. It is empty unless the VM runs.
	Hypervisor string `json:"hypervisor,omitempty"`
	// Zone is the availability zone of a cloud instance.
	Zone string `json:"zone,omitempty"`
}

// VMHistory is what the witnesses have recorded about a VM. The zero value means that nothing is
// known.
type VMHistory struct {
	// Hypervisor is the Placement.Hypervisor of the latest check that has found the VM running.
	Hypervisor string `json:"hypervisor,omitempty"`
	// IsOff is true if the VM was confirmed off, and nothing has contradicted that since.
	IsOff bool `json:"off,omitempty"`
}

// VMRecaller is a device whose platform forgets where a VM has run.
type VMRecaller interface {
	// RecallVM gives the device the history of its VM, before the device connects.
	RecallVM(history VMHistory)
}

// VMFinder is a device that can search its platform for VMs. No fencing decision depends on the
// result.
type VMFinder interface {
	// FindVMs returns each VM that matches at least one value of the query, and that the device's
	// account may see. It changes nothing on the platform. It returns an error if a part of the
	// platform does not respond, because the result would be incomplete.
	FindVMs(ctx context.Context, query VMQuery) ([]VM, error)
}

// VMQuery holds what is known about a machine from the inside. An empty query matches no VM.
type VMQuery struct {
	Names     []string `json:"names,omitempty"`     // Names are compared without regard to case.
	Addresses []string `json:"addresses,omitempty"` // Addresses holds IP addresses.
	MACs      []string `json:"macs,omitempty"`      // MACs have the form 52:54:00:ab:cd:ef.
}

// VM describes a virtual machine or a cloud instance that a [VMFinder] has found.
type VM struct {
	Name string `json:"name"`
	// Settings holds the device settings that identify this VM, and no copy of it.
	Settings map[string]string `json:"settings"`
	// Addresses is empty if the platform does not know the IP addresses of the VM.
	Addresses []string   `json:"addresses,omitempty"`
	MACs      []string   `json:"macs,omitempty"`
	State     PowerState `json:"state"`
	Placement Placement  `json:"placement,omitzero"`
}
