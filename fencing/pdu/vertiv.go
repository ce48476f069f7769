package pdu

// avocentStates holds the status values of an outlet on an Avocent PM, including one behind a
// console server.
var avocentStates = statusValues{
	off:          1,
	on:           2,
	transitional: []namedValue{{5, "offCycle"}, {6, "onPendingOff"}, {7, "offPendingOn"}, {8, "onPendingCycle"}},
	others: []namedValue{
		{3, "offLocked"},
		{4, "onLocked"},
		{9, "notSet"},
		{10, "onFixed"},
		{11, "offShutdown"},
		{12, "tripped"},
	},
}

var avocentIndex = []indexComponent{{"port", "1"}, {name: "pdu"}, {name: "outlet"}}

// vertivModels lists the product lines of Vertiv and the brands that it has acquired: Geist,
// Emerson, Liebert, Avocent and Cyclades.
var vertivModels = []model{
	// The source is VERTIV-V5-MIB (2020-07-20): pduOutletSwitchControl, pduOutletSwitchState and
	// pduOutletSwitchRelayFailure. The entry was compared with recordings of the products .52, .53
	// and .55.
	{
		name:      "vertiv-geist",
		title:     "Vertiv Geist upgradeable (IMD) or its Panduit equivalent",
		objectIDs: []string{"21239.42.1", "21239.5.2"},
		index:     outletIndex,
		// A third-party source lists 1 as the off command and 0 as the off state. That command
		// would have had no effect, or would have switched the outlet on.
		off:    command{"21239.5.2.3.5.1.6.{outlet}", 4},
		on:     command{"21239.5.2.3.5.1.6.{outlet}", 2},
		status: "21239.5.2.3.5.1.4.{outlet}",
		states: statusValues{
			off: 2, on: 1, transitional: []namedValue{{3, "on2off"}, {4, "off2on"}, {5, "rebootOn"}, {6, "rebootOff"}},
			others: []namedValue{{7, "unavailable"}},
		},
		// The meter column is pduOutletMeterRealPower.
		auxColumns: []auxColumn{
			relayColumn("21239.5.2.3.5.1.5.{outlet}", 2),
			meterColumn("21239.5.2.3.6.1.12.{outlet}"),
		},
		labelColumn: "21239.5.2.3.5.1.3.{outlet}",
	},
	// The source is LIEBERT-GP-PDU-MIB (2008-07-02): lgpPduRcpEntryControl and
	// lgpPduRcpEntryPwrState. A recording of a real device has the outlets 1.2.1 to 1.2.16.
	{
		name:      "vertiv-mph",
		title:     "Vertiv (Emerson, Liebert) MPX, MPH",
		objectIDs: []string{"476.1.42"},
		index:     []indexComponent{{name: "pdu"}, {name: "branch"}, {name: "receptacle"}},
		off:       command{"476.1.42.3.8.50.20.1.100.{pdu}.{branch}.{receptacle}", 0},
		on:        command{"476.1.42.3.8.50.20.1.100.{pdu}.{branch}.{receptacle}", 1},
		status:    "476.1.42.3.8.50.20.1.95.{pdu}.{branch}.{receptacle}",
		states: statusValues{
			off:          1,
			on:           2,
			transitional: []namedValue{{3, "off-pending-on-delay"}},
			others:       []namedValue{{0, "unknown"}},
		},
		// The command column shows the last command. A receptacle that is off after a cycle command
		// will come back on.
		auxColumns: []auxColumn{
			pendingColumn("476.1.42.3.8.50.20.1.100.{pdu}.{branch}.{receptacle}", 0),
			meterColumn("476.1.42.3.8.50.20.1.65.{pdu}.{branch}.{receptacle}"),
		},
		labelColumn: "476.1.42.3.8.50.20.1.10.{pdu}.{branch}.{receptacle}",
	},
	// The source is PM-MIB (2010-11-24): pmPowerMgmtOutletsTablePowerControl and
	// pmPowerMgmtOutletsTableStatus. The entry covers the products 1 to 13.
	{
		name:        "avocent-pm",
		title:       "Avocent (Cyclades) PM",
		objectIDs:   []string{"10418.17.1"},
		index:       avocentIndex,
		off:         command{"10418.17.2.5.5.1.6.{port}.{pdu}.{outlet}", 3},
		on:          command{"10418.17.2.5.5.1.6.{port}.{pdu}.{outlet}", 2},
		status:      "10418.17.2.5.5.1.5.{port}.{pdu}.{outlet}",
		states:      avocentStates,
		labelColumn: "10418.17.2.5.5.1.4.{port}.{pdu}.{outlet}",
	},
	// The source is ACS-MIB (2010-10-10): acsPowerMgmtOutletsTablePowerControl and
	// acsPowerMgmtOutletsTableStatus. The entry was compared with a recording of a real device.
	{
		name:        "avocent-acs",
		title:       "Avocent PDU on an ACS 6000 or ACS 8000 console server; `port` is the serial port for the PDU",
		objectIDs:   []string{"10418.16.1"},
		index:       avocentIndex,
		off:         command{"10418.16.2.5.5.1.6.{port}.{pdu}.{outlet}", 3},
		on:          command{"10418.16.2.5.5.1.6.{port}.{pdu}.{outlet}", 2},
		status:      "10418.16.2.5.5.1.5.{port}.{pdu}.{outlet}",
		states:      avocentStates,
		labelColumn: "10418.16.2.5.5.1.4.{port}.{pdu}.{outlet}",
	},
	// The source is ACS8000-MIB (2021-04-19). The entry was compared with a recording of a real
	// device.
	{
		name:        "avocent-acs",
		title:       "Avocent PDU on an ACS 8000 console server",
		objectIDs:   []string{"10418.26.1"},
		index:       avocentIndex,
		off:         command{"10418.26.2.5.5.1.6.{port}.{pdu}.{outlet}", 3},
		on:          command{"10418.26.2.5.5.1.6.{port}.{pdu}.{outlet}", 2},
		status:      "10418.26.2.5.5.1.5.{port}.{pdu}.{outlet}",
		states:      avocentStates,
		labelColumn: "10418.26.2.5.5.1.4.{port}.{pdu}.{outlet}",
	},
}
