package daemon

import (
	"github.com/quorate/quorate/witness/hardware/monitor"
	"github.com/quorate/quorate/witness/host/fence"
	"github.com/quorate/quorate/witness/metrics"
)

// openHardwareMonitor creates the monitor of the hosts' hardware, and adds it as a source of alert
// conditions and metrics.
func (p *components) openHardwareMonitor() {
	p.hardwareMonitor = &monitor.Monitor{
		Node:           p.node,
		Read:           p.fencer.ReadHardware,
		MayNeedDevices: fence.MayNeedDevices,
	}
	p.node.Handle(monitor.RPCMethod, p.hardwareMonitor.HandleRPC)
	p.evaluator.Sources = append(p.evaluator.Sources, p.hardwareMonitor.Conditions)
	p.registry.MustRegister(metrics.NewHostHardwareCollector(p.node.State, p.hardwareMonitor.Host))
}
