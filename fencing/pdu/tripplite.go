package pdu

var trippLiteStates = statusValues{off: 1, on: 2, others: []namedValue{{0, "unknown"}}}

// trippLiteModels lists the Tripp Lite product lines. Recordings show that a PDU, a UPS and a
// transfer switch with the same management card report the same sysObjectID, but each has its own
// tables.
var trippLiteModels = []model{
	{ // The source is TripplitePDU in fence_apc_snmp. No MIB was available.
		name: "tripplite", title: "Tripp Lite",
		objectIDs: []string{"850.1"}, index: deviceFromOneIndex,
		off: command{"850.10.2.3.5.1.4.{device}.{outlet}", 1}, on: command{"850.10.2.3.5.1.4.{device}.{outlet}", 2},
		status: "850.10.2.3.5.1.2.{device}.{outlet}", states: trippLiteStates,
	},
	// The source is TRIPPLITE-12X (2017-02-28): tlUpsOutletControl and tlUpsOutletState. The entry
	// was compared with a recording of a device with 3 outlets.
	{
		name: "tripplite-12", title: "Tripp Lite with PowerAlert 12",
		objectIDs: []string{"850.1"}, index: outletIndex,
		off: command{"850.100.1.10.2.1.4.{outlet}", 1}, on: command{"850.100.1.10.2.1.4.{outlet}", 2},
		status: "850.100.1.10.2.1.2.{outlet}", states: trippLiteStates, labelColumn: "850.100.1.10.2.1.5.{outlet}",
	},
	// The source is TRIPPLITE-PRODUCTS (2021-05-12): tlpPduOutletCommand and tlpPduOutletState. The
	// entry was compared with a recording of a device with 24 outlets.
	{
		name:        "tripplite-lx",
		title:       "Tripp Lite PDU with WEBCARDLX",
		objectIDs:   []string{"850.1.1.1"},
		index:       deviceFromOneIndex,
		off:         command{"850.1.1.3.2.3.3.1.1.6.{device}.{outlet}", 1},
		on:          command{"850.1.1.3.2.3.3.1.1.6.{device}.{outlet}", 2},
		status:      "850.1.1.3.2.3.3.1.1.4.{device}.{outlet}",
		states:      trippLiteStates,
		labelColumn: "850.1.1.3.2.3.3.1.1.2.{device}.{outlet}",
		auxColumns:  []auxColumn{meterColumn("850.1.1.3.2.3.3.1.1.9.{device}.{outlet}")},
	},
	// The MIB objects are tlpUpsOutletCommand and tlpUpsOutletState. The entry was compared with a
	// recording of a real device.
	{
		name:        "tripplite-lx-ups",
		title:       "Tripp Lite UPS with WEBCARDLX",
		objectIDs:   []string{"850.1.1.1"},
		index:       deviceFromOneIndex,
		off:         command{"850.1.1.3.1.3.5.1.1.6.{device}.{outlet}", 1},
		on:          command{"850.1.1.3.1.3.5.1.1.6.{device}.{outlet}", 2},
		status:      "850.1.1.3.1.3.5.1.1.4.{device}.{outlet}",
		states:      trippLiteStates,
		labelColumn: "850.1.1.3.1.3.5.1.1.2.{device}.{outlet}",
		auxColumns:  []auxColumn{meterColumn("850.1.1.3.1.3.5.1.1.9.{device}.{outlet}")},
	},
	{ // The MIB objects are tlpAtsOutletCommand and tlpAtsOutletState.
		name:        "tripplite-lx-ats",
		title:       "Tripp Lite transfer switch with WEBCARDLX",
		objectIDs:   []string{"850.1.1.1"},
		index:       deviceFromOneIndex,
		off:         command{"850.1.1.3.4.3.3.1.1.6.{device}.{outlet}", 1},
		on:          command{"850.1.1.3.4.3.3.1.1.6.{device}.{outlet}", 2},
		status:      "850.1.1.3.4.3.3.1.1.4.{device}.{outlet}",
		states:      trippLiteStates,
		labelColumn: "850.1.1.3.4.3.3.1.1.2.{device}.{outlet}",
		auxColumns:  []auxColumn{meterColumn("850.1.1.3.4.3.3.1.1.9.{device}.{outlet}")},
	},
}
