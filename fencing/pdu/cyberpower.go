package pdu

// cyberPowerModels lists the CyberPower product lines. The source is CPS-MIB 2.9. A recording shows
// that a CyberPower UPS also reports the sysObjectIDs 3808 and 3808.1.1.5, but it has none of these
// outlets.
var cyberPowerModels = []model{
	// The MIB objects are ePDUOutletControlOutletCommand and ePDUOutletStatusOutletState. The entry
	// was compared with a recording of a real device.
	{
		name:      "cyberpower-epdu",
		title:     "CyberPower ePDU",
		objectIDs: []string{"3808.1.1.3", "=3808"},
		index:     outletIndex,
		off:       command{"3808.1.1.3.3.3.1.1.4.{outlet}", 2},
		on:        command{"3808.1.1.3.3.3.1.1.4.{outlet}", 1},
		status:    "3808.1.1.3.3.5.1.1.4.{outlet}",
		states:    statusValues{off: 2, on: 1},
		auxColumns: []auxColumn{
			pendingColumn("3808.1.1.3.3.5.1.1.5.{outlet}", 2),
			meterColumn("3808.1.1.3.3.5.1.1.8.{outlet}"),
		},
		labelColumn: "3808.1.1.3.3.5.1.1.2.{outlet}",
	},
	// The MIB objects are ePDU2OutletSwitchedControlCommand and ePDU2OutletSwitchedStatusState. All
	// chained units share one table.
	{
		name:         "cyberpower-epdu2",
		title:        "CyberPower ePDU, second generation",
		objectIDs:    []string{"3808.1.1.6", "=3808"},
		index:        unitFromOneIndex,
		off:          command{"3808.1.1.6.6.1.5.1.5.{row}", 2},
		on:           command{"3808.1.1.6.6.1.5.1.5.{row}", 1},
		status:       "3808.1.1.6.6.1.4.1.5.{row}",
		states:       statusValues{off: 2, on: 1},
		auxColumns:   []auxColumn{pendingColumn("3808.1.1.6.6.1.4.1.6.{row}", 2)},
		unitColumn:   "3808.1.1.6.6.1.4.1.2.{row}",
		numberColumn: "3808.1.1.6.6.1.4.1.3.{row}",
		labelColumn:  "3808.1.1.6.6.1.4.1.4.{row}",
	},
	{ // The MIB objects are atsOutletCtrlCommand and atsOutletStatusOutletState.
		name:        "cyberpower-ats",
		title:       "CyberPower transfer switch",
		objectIDs:   []string{"3808.1.1.5", "=3808"},
		index:       outletIndex,
		off:         command{"3808.1.1.5.6.5.1.3.{outlet}", 3},
		on:          command{"3808.1.1.5.6.5.1.3.{outlet}", 2},
		status:      "3808.1.1.5.6.3.1.3.{outlet}",
		states:      statusValues{off: 2, on: 1},
		auxColumns:  []auxColumn{pendingColumn("3808.1.1.5.6.3.1.4.{outlet}", 2)},
		labelColumn: "3808.1.1.5.6.3.1.2.{outlet}",
	},
}
