package pdu

var raritanStates = statusValues{
	off:          0,
	on:           1,
	transitional: []namedValue{{2, "cycling"}},
	others:       []namedValue{{-1, "error"}},
}

// raritanModels lists the Raritan product lines.
var raritanModels = []model{
	// The source is PDU2-MIB (2024-10-07): switchingOperation and outletSwitchingState. The entry
	// was compared with recordings of a PX2, a PX3 and a PX4. The component pdu is 1 unless units
	// are linked.
	{
		name: "raritan-px2", title: "Raritan PX2, PX3, PX4",
		objectIDs: []string{"13742.6"}, index: []indexComponent{{"pdu", "1"}, {name: "outlet"}},
		off: command{"13742.6.4.1.2.1.2.{pdu}.{outlet}", 0}, on: command{"13742.6.4.1.2.1.2.{pdu}.{outlet}", 1},
		// The type is SensorStateEnumeration, which has values for all kinds of sensors.
		status: "13742.6.4.1.2.1.3.{pdu}.{outlet}",
		states: statusValues{
			off:    8,
			on:     7,
			others: []namedValue{{-1, "unavailable"}, {0, "open"}, {1, "closed"}, {17, "standby"}},
		},
		labelColumn: "13742.6.3.5.3.1.3.{pdu}.{outlet}",
		// This is measurementsOutletSensorValue for activePower. The recordings show whole watts.
		auxColumns: []auxColumn{meterColumn("13742.6.5.4.3.1.4.{pdu}.{outlet}.5")},
	},
	// The source is PDU-MIB (2016-02-22), outletOperationalState. A recording of a real device has
	// the outlets 1 to 12.
	{
		name: "raritan-px1", title: "Raritan PX1 (Dominion PX)",
		objectIDs: []string{"13742.4"}, index: outletIndex,
		off: command{"13742.4.1.2.2.1.3.{outlet}", 0}, on: command{"13742.4.1.2.2.1.3.{outlet}", 1},
		status: "13742.4.1.2.2.1.3.{outlet}", states: raritanStates, labelColumn: "13742.4.1.2.2.1.2.{outlet}",
		auxColumns: []auxColumn{meterColumn("13742.4.1.2.2.1.7.{outlet}")},
	},
	{ // The source is raritan-pdu-mib.c in Network UPS Tools. No MIB was available.
		name: "raritan-px1", title: "Raritan PX1, first firmware",
		objectIDs: []string{"13742.1", "=13742"}, index: outletIndex,
		off: command{"13742.1.2.2.1.3.{outlet}", 0}, on: command{"13742.1.2.2.1.3.{outlet}", 1},
		status: "13742.1.2.2.1.3.{outlet}", states: raritanStates, labelColumn: "13742.1.2.2.1.2.{outlet}",
	},
}
