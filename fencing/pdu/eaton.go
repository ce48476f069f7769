package pdu

// eatonModels lists the Eaton product lines.
var eatonModels = []model{
	// The source is EATON-EPDU-MIB (2018-05-30): outletControlOffCmd, outletControlOnCmd and
	// outletControlStatus. The entry was compared with a recording of a real device.
	{
		name: "eaton-epdu", title: "Eaton ePDU G2, G3",
		objectIDs: []string{"534.6.6.7"}, index: unitFromZeroIndex,
		// Off and on have separate columns. The value is a delay in seconds, so only 0 is
		// immediate.
		off: command{"534.6.6.7.6.6.1.3.{unit}.{outlet}", 0}, on: command{"534.6.6.7.6.6.1.4.{unit}.{outlet}", 0},
		status:      "534.6.6.7.6.6.1.2.{unit}.{outlet}",
		states:      statusValues{off: 0, on: 1, transitional: []namedValue{{2, "pendingOff"}, {3, "pendingOn"}}},
		labelColumn: "534.6.6.7.6.1.1.3.{unit}.{outlet}",
		auxColumns:  []auxColumn{meterColumn("534.6.6.7.6.5.1.3.{unit}.{outlet}")},
	},
	{ // The source is eaton-pdu-nlogic-mib.c in Network UPS Tools. No MIB was available.
		name: "eaton-nlogic", title: "Eaton nLogic",
		objectIDs: []string{"534.7.1"}, index: unitFromOneIndex,
		off: command{"534.7.1.5.2.1.10.{unit}.{outlet}", 1}, on: command{"534.7.1.5.2.1.10.{unit}.{outlet}", 2},
		status:      "534.7.1.5.2.1.1.{unit}.{outlet}",
		states:      statusValues{off: 1, on: 2, transitional: []namedValue{{3, "pendingOff"}, {4, "pendingOn"}}},
		labelColumn: "534.7.1.5.1.1.2.{unit}.{outlet}",
		auxColumns:  []auxColumn{meterColumn("534.7.1.5.1.1.13.{unit}.{outlet}")},
	},
	// The source is PDU-MIB (2008-03-14), outletOperationalState. A recording of a real device has
	// the outlets 0 to 19, although the MIB's text counts from 1.
	{
		name: "eaton-revelation", title: "Eaton Revelation and Managed ePDU; SNMP numbers the outlets from 0",
		objectIDs: []string{"534.6.6.6"}, index: outletIndex,
		off: command{"534.6.6.6.1.2.2.1.3.{outlet}", 0}, on: command{"534.6.6.6.1.2.2.1.3.{outlet}", 1},
		status: "534.6.6.6.1.2.2.1.3.{outlet}",
		states: statusValues{
			off:          0,
			on:           1,
			transitional: []namedValue{{2, "cycling"}},
			others:       []namedValue{{-1, "error"}},
		},
		labelColumn: "534.6.6.6.1.2.2.1.2.{outlet}",
		auxColumns:  []auxColumn{meterColumn("534.6.6.6.1.2.2.1.7.{outlet}")},
	},
	// The source is EATON-EPDU-PU-SW-MIB (2009-10-16): outlet1Command, outlet1Status and the
	// following objects. The sysObjectID 20677.1 is from eaton-pdu-pulizzi-mib.c in Network UPS
	// Tools.
	{
		name: "eaton-pulizzi", title: "Eaton Switched ePDU, Pulizzi",
		objectIDs: []string{"20677.1", "20677.2"}, index: outletIndex,
		// Command object 1 switches all outlets together, so outlet 1 has command object 2 but
		// status object 1.
		off: command{"20677.2.6.2.{outlet+1}.0", 2}, on: command{"20677.2.6.2.{outlet+1}.0", 1},
		status: "20677.2.6.3.{outlet}.0", states: statusValues{off: 2, on: 1}, labelColumn: "20677.2.6.1.{outlet}.1.0",
	},
}
