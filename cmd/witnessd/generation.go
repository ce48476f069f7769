package main

import (
	"cmp"
	"log/slog"

	"quorate/hw"
	"quorate/witness/doctor"
)

// generation returns how the node asks for the generation ID of its machine. What it finds
// goes into the log, since nobody can run the doctor on an appliance.
func (c *HardwareConfig) generation(log *slog.Logger) func() string {
	read := func() string {
		id, _ := cmp.Or(c.root, "/").Generation() // checkGeneration tells why there is none
		return id
	}
	if id := read(); id != "" {
		log.Info("this machine has a generation ID", "id", id, "ignored", c.IgnoreGeneration)
	}
	for _, p := range c.checkGeneration() {
		log.Info(p.Text, "do", p.Do)
	}
	return read
}

func (c *HardwareConfig) checkGeneration() []doctor.Problem {
	const risk = "if it is restored from a snapshot while the witnesses that know more are off, it votes with an old memory"
	root := cmp.Or(c.root, "/")
	switch id, err := root.Generation(); {
	case c.IgnoreGeneration:
	case err != nil:
		return one(false, "start the witness by the unit of the package, or give "+hw.GenerationFile+" to its user before each start",
			"the generation ID of this machine cannot be read (%v): %s", err, risk)
	case id == "" && root.Board().Virtual:
		return one(false, "with QEMU, give it the device vmgenid with a fixed guid, and load the driver qemu_fw_cfg; elsewhere never restore it, and set hardware.ignore_generation: true (docs/backup.md)",
			"this virtual machine shows no generation ID: %s", risk)
	}
	return nil
}
