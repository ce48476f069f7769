package pdu

// apcModels lists the APC product lines. The source is PowerNet-MIB 4.5.2 (2023-11-08), unless an
// entry names another.
var apcModels = []model{
	{ // The MIB objects are rPDUOutletControlOutletCommand and rPDUOutletStatusOutletState.
		name:        "apc-rpdu",
		title:       "APC Rack PDU AP79xx",
		objectIDs:   []string{"318.1.3.4.5"},
		index:       outletIndex,
		off:         command{"318.1.1.12.3.3.1.1.4.{outlet}", 2},
		on:          command{"318.1.1.12.3.3.1.1.4.{outlet}", 1},
		status:      "318.1.1.12.3.5.1.1.4.{outlet}",
		states:      statusValues{off: 2, on: 1},
		auxColumns:  []auxColumn{pendingColumn("318.1.1.12.3.5.1.1.5.{outlet}", 2)},
		labelColumn: "318.1.1.12.3.5.1.1.2.{outlet}",
	},
	// The MIB objects are rPDU2OutletSwitchedControlCommand and rPDU2OutletSwitchedStatusState. Up
	// to four PDUs share one network port and one table.
	{
		name:  "apc-rpdu2",
		title: "APC Rack PDU 2G AP84xx, AP86xx, AP88xx, AP89xx",
		// The sysObjectID was compared with recordings of three models.
		objectIDs: []string{"318.1.3.4.6"},
		index:     unitFromOneIndex,
		off:       command{"318.1.1.26.9.2.4.1.5.{row}", 2},
		on:        command{"318.1.1.26.9.2.4.1.5.{row}", 1},
		// The status values are the reverse of the command values.
		status:       "318.1.1.26.9.2.3.1.5.{row}",
		states:       statusValues{off: 1, on: 2},
		auxColumns:   []auxColumn{pendingColumn("318.1.1.26.9.2.3.1.6.{row}", 2)},
		unitColumn:   "318.1.1.26.9.2.3.1.2.{row}",
		numberColumn: "318.1.1.26.9.2.3.1.4.{row}",
		labelColumn:  "318.1.1.26.9.2.3.1.3.{row}",
	},
	// The MIB objects are sPDUOutletControlMSPOutletCommand and sPDUOutletStatusMSPOutletState.
	// This variant uses the MIB's index, {switch}.{outlet}.
	{
		name:        "apc-msp",
		title:       "APC MasterSwitch plus",
		objectIDs:   []string{"318.1.3.4.4"},
		index:       []indexComponent{{"switch", "1"}, {name: "outlet"}},
		off:         command{"318.1.1.6.5.1.1.5.{switch}.{outlet}", 3},
		on:          command{"318.1.1.6.5.1.1.5.{switch}.{outlet}", 1},
		status:      "318.1.1.6.7.1.1.5.{switch}.{outlet}",
		states:      statusValues{off: 2, on: 1},
		auxColumns:  []auxColumn{pendingColumn("318.1.1.6.7.1.1.6.{switch}.{outlet}", 2)},
		labelColumn: "318.1.1.6.7.1.1.4.{switch}.{outlet}",
	},
	// This variant has the same objects with the index that fence_apc_snmp uses,
	// {switch}.1.{outlet}.
	{
		name:        "apc-msp",
		title:       "APC MasterSwitch plus",
		objectIDs:   []string{"318.1.3.4.4"},
		index:       []indexComponent{{"switch", "1"}, {name: "outlet"}},
		off:         command{"318.1.1.6.5.1.1.5.{switch}.1.{outlet}", 3},
		on:          command{"318.1.1.6.5.1.1.5.{switch}.1.{outlet}", 1},
		status:      "318.1.1.6.7.1.1.5.{switch}.1.{outlet}",
		states:      statusValues{off: 2, on: 1},
		auxColumns:  []auxColumn{pendingColumn("318.1.1.6.7.1.1.6.{switch}.1.{outlet}", 2)},
		labelColumn: "318.1.1.6.7.1.1.4.{switch}.1.{outlet}",
	},
	{ // The MIB objects are sPDUOutletControlVMOutletCommand and sPDUOutletStatusVMOutletState.
		name:        "apc-masterswitch-vm",
		title:       "APC MasterSwitch VM",
		objectIDs:   []string{"318.1.3.4.3"},
		index:       unitFromOneIndex,
		off:         command{"318.1.1.5.5.1.1.5.{unit}.{outlet}", 2},
		on:          command{"318.1.1.5.5.1.1.5.{unit}.{outlet}", 1},
		status:      "318.1.1.5.7.1.1.5.{unit}.{outlet}",
		states:      statusValues{off: 2, on: 1},
		auxColumns:  []auxColumn{pendingColumn("318.1.1.5.7.1.1.6.{unit}.{outlet}", 2)},
		labelColumn: "318.1.1.5.7.1.1.4.{unit}.{outlet}",
	},
	// The MIB objects are sPDUOutletCtl and sPDUOutletPending. The entry was compared with
	// recordings of the sysObjectIDs 318.1.3.4.2 and 318.1.3.4.8.
	{
		name:  "apc-masterswitch",
		title: "APC MasterSwitch, AP79xxB",
		// This prefix applies only if no more specific entry matches.
		objectIDs: []string{"318.1.3.4"},
		index:     outletIndex,
		off:       command{"318.1.1.4.4.2.1.3.{outlet}", 2},
		on:        command{"318.1.1.4.4.2.1.3.{outlet}", 1},
		status:    "318.1.1.4.4.2.1.3.{outlet}",
		states: statusValues{
			off:          2,
			on:           1,
			transitional: []namedValue{{3, "outletReboot"}},
			others:       []namedValue{{4, "outletUnknown"}},
		},
		auxColumns:  []auxColumn{pendingColumn("318.1.1.4.4.2.1.2.{outlet}", 2)},
		labelColumn: "318.1.1.4.4.2.1.4.{outlet}",
	},
	// The MIB objects are ePDUOutletControlCommand and ePDUOutletStatusState. See also
	// apc-epdu-mib.c in Network UPS Tools.
	{
		name:  "apc-epdu",
		title: "APC Easy Rack PDU",
		// The sysObjectID was compared with a recording of a real device.
		objectIDs:    []string{"318.1.3.4.9"},
		index:        unitFromOneIndex,
		off:          command{"318.1.1.30.6.2.1.4.{row}", 2},
		on:           command{"318.1.1.30.6.2.1.4.{row}", 1},
		status:       "318.1.1.30.6.1.1.4.{row}",
		states:       statusValues{off: 1, on: 2, absent: []namedValue{{-1, "notSwitched"}}},
		unitColumn:   "318.1.1.30.6.1.1.2.{row}",
		numberColumn: "318.1.1.30.6.1.1.3.{row}",
	},
	// The source is CPDU-MIB 1.9 (2025-05-08). In a recording of a real device, table rows without
	// an outlet read 0, which means off. Their outlet number is also 0, which identifies them.
	{
		name: "apc-cpdu", title: "APC APDU10xxx",
		// The sysObjectID was compared with a recording of a real device.
		objectIDs: []string{"318.1.1.32.1"}, index: unitFromOneIndex,
		off: command{"318.1.1.32.5.5.1.4.{unit}.{outlet}", 1}, on: command{"318.1.1.32.5.5.1.4.{unit}.{outlet}", 2},
		status: "318.1.1.32.5.4.1.4.{unit}.{outlet}", states: statusValues{off: 0, on: 1},
		numberColumn: "318.1.1.32.5.4.1.2.{unit}.{outlet}", labelColumn: "318.1.1.32.5.4.1.3.{unit}.{outlet}",
	},
}
