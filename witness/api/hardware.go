package api

import "time"

// These are the values of [HardwareArea.Health] and [HardwareArea.Redundancy].
const (
	HardwareOK           = "ok"
	HardwareDegraded     = "degraded"
	HardwareRedundant    = "redundant"
	HardwareNotRedundant = "not-redundant"
	HardwareUnknown      = "unknown"
)

// HardwareHealthBody lists the hardware health of the hosts that the caller may read.
type HardwareHealthBody struct {
	Meta
	Pagination
	Interval Duration       `json:"interval" doc:"how often the BMC of each host is read; 0 if monitoring is off"`
	Hosts    []HostHardware `json:"hosts"`
}

// HostHardwareBody is the hardware health of one host.
type HostHardwareBody struct {
	Meta
	Hardware HostHardware `json:"hardware"`
}

// HostHardware is the health of the power supplies and the storage of a host, according to its BMC.
type HostHardware struct {
	Host    string    `json:"host"`
	Device  string    `json:"device,omitempty" doc:"fence device that Quorate uses to query the BMC"`
	Model   string    `json:"model,omitempty"`
	Witness string    `json:"witness,omitempty" doc:"witness that made the latest attempt to read the BMC"`
	ReadAt  time.Time `json:"read_at,omitzero" doc:"time at which the latest attempt to read the host's BMC ended"`

	Power   HardwareArea `json:"power"`
	Storage HardwareArea `json:"storage"`
}

// HardwareArea describes either the power supplies or the storage of a host.
type HardwareArea struct {
	Health     string `json:"health" enum:"ok,degraded,unknown" doc:"health of the host's power supplies or storage; 'degraded' means that at least one part has a problem"`
	Redundancy string `json:"redundancy" enum:"redundant,not-redundant,unknown"`
	Reason     string `json:"reason" doc:"explanation of the values in the fields 'health' and 'redundancy'"`

	Parts []HardwarePart `json:"parts,omitempty"`
}

// HardwarePart is one part of a host. A controller is listed only if it has a problem.
type HardwarePart struct {
	Kind    string `json:"kind" enum:"supply,supply-group,controller,volume,drive"`
	Name    string `json:"name"`
	Health  string `json:"health" enum:"ok,warning,critical,absent,unknown"`
	Details string `json:"details,omitempty" doc:"state of the hardware part, as reported by the BMC; includes the RAID type if the part has one"`
}

// These are the values of [ContractStatus.Status].
const (
	ContractActive   = "active"
	ContractExpiring = "expiring"
	ContractExpired  = "expired"
)

// ContractsBody lists warranties, licenses and support contracts by their end date.
type ContractsBody struct {
	Meta
	Contracts []ContractStatus `json:"contracts"`
	Due       ContractsDue     `json:"due"`
}

// ContractStatus is a warranty, a license or a support contract, with the time that it has left.
type ContractStatus struct {
	Name      string   `json:"name"`
	Kind      string   `json:"kind" enum:"warranty,license,support"`
	Vendor    string   `json:"vendor,omitempty"`
	Reference string   `json:"reference,omitempty" doc:"contract number or service tag"`
	Covers    []string `json:"covers,omitempty" doc:"components that the contract covers, such as host:db1"`

	Ends     string `json:"ends" format:"date" doc:"last day on which the contract is valid, in UTC"`
	DaysLeft int    `json:"days_left" doc:"number of days until the contract ends; 0 on its last valid day, and negative after that day"`
	Status   string `json:"status" enum:"active,expiring,expired" doc:"status of the contract; 'expiring' means that the contract ends within its warning period (the setting warn_before)"`

	Cost     float64 `json:"cost,omitempty" doc:"cost of renewing this contract, in the currency that the field 'currency' names; absent if unknown"`
	Currency string  `json:"currency,omitempty"`
}

// ContractsDue summarizes the contracts that are due for renewal.
type ContractsDue struct {
	Count       int            `json:"count"`
	Costs       []ContractCost `json:"costs" doc:"total cost in each currency"`
	WithoutCost int            `json:"without_cost" doc:"number of contracts that are due for renewal and have no configured cost"`
}

// ContractCost is an amount of money.
type ContractCost struct {
	Amount   float64 `json:"amount"`
	Currency string  `json:"currency"`
}
