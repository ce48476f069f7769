package pdu

var raritanStates = states{off: 0, on: 1, moving: []word{{2, "cycling"}}, others: []word{{-1, "error"}}}

var raritan = []model{
	{ // PDU2-MIB (2024-10-07) switchingOperation, outletSwitchingState; recorded on PX2, PX3 and PX4. pdu is 1 unless units are linked.
		name: "raritan-px2", title: "Raritan PX2, PX3, PX4",
		objectIDs: []string{"13742.6"}, index: []component{{"pdu", "1"}, {name: "outlet"}},
		off: command{"13742.6.4.1.2.1.2.{pdu}.{outlet}", 0}, on: command{"13742.6.4.1.2.1.2.{pdu}.{outlet}", 1},
		status: "13742.6.4.1.2.1.3.{pdu}.{outlet}", // SensorStateEnumeration, with words for all kinds of sensors
		states: states{off: 8, on: 7, others: []word{{-1, "unavailable"}, {0, "open"}, {1, "closed"}, {17, "standby"}}},
		label:  "13742.6.3.5.3.1.3.{pdu}.{outlet}",
		beside: []beside{power("13742.6.5.4.3.1.4.{pdu}.{outlet}.5")}, // measurementsOutletSensorValue of activePower; recorded in whole watts
	},
	{ // PDU-MIB (2016-02-22) outletOperationalState; recorded: outlets 1 to 12
		name: "raritan-px1", title: "Raritan PX1 (Dominion PX)",
		objectIDs: []string{"13742.4"}, index: plain,
		off: command{"13742.4.1.2.2.1.3.{outlet}", 0}, on: command{"13742.4.1.2.2.1.3.{outlet}", 1},
		status: "13742.4.1.2.2.1.3.{outlet}", states: raritanStates, label: "13742.4.1.2.2.1.2.{outlet}",
		beside: []beside{power("13742.4.1.2.2.1.7.{outlet}")},
	},
	{ // nut raritan-pdu-mib.c; no MIB
		name: "raritan-px1", title: "Raritan PX1, first firmware",
		objectIDs: []string{"13742.1", "=13742"}, index: plain,
		off: command{"13742.1.2.2.1.3.{outlet}", 0}, on: command{"13742.1.2.2.1.3.{outlet}", 1},
		status: "13742.1.2.2.1.3.{outlet}", states: raritanStates, label: "13742.1.2.2.1.2.{outlet}",
	},
}
