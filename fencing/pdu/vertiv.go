package pdu

// The states of an outlet on an Avocent PM, also behind a console server.
var avocentStates = states{
	off: 1, on: 2, moving: []word{{5, "offCycle"}, {6, "onPendingOff"}, {7, "offPendingOn"}, {8, "onPendingCycle"}},
	others: []word{{3, "offLocked"}, {4, "onLocked"}, {9, "notSet"}, {10, "onFixed"}, {11, "offShutdown"}, {12, "tripped"}},
}

var avocentIndex = []component{{"port", "1"}, {name: "pdu"}, {name: "outlet"}}

// Vertiv, with what it has taken over: Geist, Emerson, Liebert, Avocent, Cyclades.
var vertiv = []model{
	{ // VERTIV-V5-MIB (2020-07-20) pduOutletSwitchControl, pduOutletSwitchState, pduOutletSwitchRelayFailure; recorded: .52, .53, .55
		name: "vertiv-geist", title: "Vertiv Geist upgradeable (IMD), Panduit with the same module",
		objectIDs: []string{"21239.42.1", "21239.5.2"}, index: plain,
		// A third-party source has 1 as off and 0 as the off state; that would have switched nothing, or on.
		off: command{"21239.5.2.3.5.1.6.{outlet}", 4}, on: command{"21239.5.2.3.5.1.6.{outlet}", 2},
		status: "21239.5.2.3.5.1.4.{outlet}",
		states: states{
			off: 2, on: 1, moving: []word{{3, "on2off"}, {4, "off2on"}, {5, "rebootOn"}, {6, "rebootOff"}},
			others: []word{{7, "unavailable"}},
		},
		beside: []beside{relay("21239.5.2.3.5.1.5.{outlet}", 2), power("21239.5.2.3.6.1.12.{outlet}")}, label: "21239.5.2.3.5.1.3.{outlet}", // pduOutletMeterRealPower
	},
	{ // LIEBERT-GP-PDU-MIB (2008-07-02) lgpPduRcpEntryControl, lgpPduRcpEntryPwrState; recorded: 1.2.1 to 1.2.16
		name: "vertiv-mph", title: "Vertiv (Emerson, Liebert) MPX, MPH",
		objectIDs: []string{"476.1.42"}, index: []component{{name: "pdu"}, {name: "branch"}, {name: "receptacle"}},
		off: command{"476.1.42.3.8.50.20.1.100.{pdu}.{branch}.{receptacle}", 0}, on: command{"476.1.42.3.8.50.20.1.100.{pdu}.{branch}.{receptacle}", 1},
		status: "476.1.42.3.8.50.20.1.95.{pdu}.{branch}.{receptacle}",
		states: states{off: 1, on: 2, moving: []word{{3, "off-pending-on-delay"}}, others: []word{{0, "unknown"}}},
		// What was ordered last: a receptacle that is off and was told to cycle goes on by itself.
		beside: []beside{pending("476.1.42.3.8.50.20.1.100.{pdu}.{branch}.{receptacle}", 0), power("476.1.42.3.8.50.20.1.65.{pdu}.{branch}.{receptacle}")},
		label:  "476.1.42.3.8.50.20.1.10.{pdu}.{branch}.{receptacle}",
	},
	{ // PM-MIB (2010-11-24) pmPowerMgmtOutletsTablePowerControl, pmPowerMgmtOutletsTableStatus: products 1 to 13
		name: "avocent-pm", title: "Avocent (Cyclades) PM",
		objectIDs: []string{"10418.17.1"}, index: avocentIndex,
		off: command{"10418.17.2.5.5.1.6.{port}.{pdu}.{outlet}", 3}, on: command{"10418.17.2.5.5.1.6.{port}.{pdu}.{outlet}", 2},
		status: "10418.17.2.5.5.1.5.{port}.{pdu}.{outlet}", states: avocentStates, label: "10418.17.2.5.5.1.4.{port}.{pdu}.{outlet}",
	},
	{ // ACS-MIB (2010-10-10) acsPowerMgmtOutletsTablePowerControl, acsPowerMgmtOutletsTableStatus; recorded
		name: "avocent-acs", title: "Avocent PDU on a console server ACS 6000, ACS 8000; port is the serial one",
		objectIDs: []string{"10418.16.1"}, index: avocentIndex,
		off: command{"10418.16.2.5.5.1.6.{port}.{pdu}.{outlet}", 3}, on: command{"10418.16.2.5.5.1.6.{port}.{pdu}.{outlet}", 2},
		status: "10418.16.2.5.5.1.5.{port}.{pdu}.{outlet}", states: avocentStates, label: "10418.16.2.5.5.1.4.{port}.{pdu}.{outlet}",
	},
	{ // ACS8000-MIB (2021-04-19); recorded
		name: "avocent-acs", title: "Avocent PDU on a console server ACS 8000",
		objectIDs: []string{"10418.26.1"}, index: avocentIndex,
		off: command{"10418.26.2.5.5.1.6.{port}.{pdu}.{outlet}", 3}, on: command{"10418.26.2.5.5.1.6.{port}.{pdu}.{outlet}", 2},
		status: "10418.26.2.5.5.1.5.{port}.{pdu}.{outlet}", states: avocentStates, label: "10418.26.2.5.5.1.4.{port}.{pdu}.{outlet}",
	},
}
