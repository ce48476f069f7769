package adminapi

import "github.com/quorate/quorate/witness/api"

// VMSearchRequest asks a witness to search a virtualization platform or a cloud for virtual
// machines (VMs). A VM is found if it matches at least one name, address or MAC address.
type VMSearchRequest struct {
	Driver string `json:"driver" doc:"the fence driver of the platform, such as proxmox"`
	// Settings is a list, because the values of a map cannot be as long as a private key.
	Settings  []DriverSetting `json:"settings" doc:"the fence driver settings that specify the platform's address and credentials. The witness does not store them"`
	Names     []string        `json:"names,omitempty" maxItems:"256" doc:"the VM names to search for (case-insensitive)"`
	Addresses []string        `json:"addresses,omitempty" maxItems:"256" doc:"the IP addresses to search for"`
	MACs      []string        `json:"macs,omitempty" maxItems:"256" doc:"the MAC addresses to search for, such as 52:54:00:ab:cd:ef"`
}

// DriverSetting is one setting of a fence driver.
type DriverSetting struct {
	Name  string `json:"name"`
	Value string `json:"value" maxLength:"16384"`
}

// VMSearchResponse is the result of a [VMSearchRequest].
type VMSearchResponse struct {
	api.Meta
	VMs    []FoundVM `json:"vms" doc:"the matching VMs that are visible with the supplied credentials; empty if the search failed"`
	Errors []string  `json:"errors" doc:"the reasons why the search failed, such as invalid settings or rejected credentials"`
}

// FoundVM describes a virtual machine or a cloud instance in a [VMSearchResponse].
type FoundVM struct {
	Name       string            `json:"name"`
	Settings   map[string]string `json:"settings" doc:"the fence device settings that uniquely identify this VM, such as its UUID"`
	Addresses  []string          `json:"addresses,omitempty" doc:"the IP addresses of the VM, if the platform knows them"`
	MACs       []string          `json:"macs,omitempty"`
	State      string            `json:"state" doc:"the power state that the platform reports"`
	Hypervisor string            `json:"hypervisor,omitempty" doc:"the physical machine that runs the VM, if the platform reports it"`
}
