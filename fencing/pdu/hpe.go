package pdu

// hpeModels lists the HPE product lines. The source is CPQPOWER-MIB 1.84 (2019-09-16). Both entries
// were compared with recordings of real devices.
var hpeModels = []model{
	// The MIB objects are pdu2OutletControlOffCmd, pdu2OutletControlOnCmd and
	// pdu2OutletControlStatus.
	{
		name: "hpe-epdu", title: "HPE ePDU",
		objectIDs: []string{"232.165.7"}, index: unitFromZeroIndex,
		off: command{"232.165.7.5.2.1.2.{unit}.{outlet}", 0}, on: command{"232.165.7.5.2.1.3.{unit}.{outlet}", 0},
		status:      "232.165.7.5.2.1.1.{unit}.{outlet}",
		states:      statusValues{off: 1, on: 2, transitional: []namedValue{{3, "pendingOff"}, {4, "pendingOn"}}},
		labelColumn: "232.165.7.5.1.1.2.{unit}.{outlet}",
		auxColumns:  []auxColumn{meterColumn("232.165.7.5.1.1.14.{unit}.{outlet}")},
	},
	// The MIB objects are pdu3OutletControlOffCmd and its siblings. Table rows without an outlet
	// read 0. This PDU reports its sysObjectID as a string.
	{
		name: "hpe-pdu3", title: "HPE ePDU, pdu3",
		objectIDs: []string{"232.165.11"}, index: unitFromOneIndex,
		off: command{"232.165.11.5.2.1.2.{unit}.{outlet}", 0}, on: command{"232.165.11.5.2.1.3.{unit}.{outlet}", 0},
		status: "232.165.11.5.2.1.1.{unit}.{outlet}",
		states: statusValues{
			off:          1,
			on:           2,
			transitional: []namedValue{{3, "pendingOff"}, {4, "pendingOn"}},
			absent:       []namedValue{{0, "none"}},
		},
		labelColumn: "232.165.11.5.1.1.2.{unit}.{outlet}",
		auxColumns:  []auxColumn{meterColumn("232.165.11.5.1.1.13.{unit}.{outlet}")},
	},
}
