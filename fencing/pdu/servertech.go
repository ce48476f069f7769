package pdu

// serverTechnologyModels lists the Server Technology product lines. Both have a separate column,
// the control state, that shows whether an outlet that is off will come back on.
var serverTechnologyModels = []model{
	// The source is Sentry3-MIB (2016-01-25): outletControlAction, outletStatus and
	// outletControlState. The entry was compared with a recording of a real device.
	{
		name:      "servertech-sentry3",
		title:     "Server Technology Sentry3",
		objectIDs: []string{"1718.3"},
		index:     []indexComponent{{name: "tower"}, {name: "infeed"}, {name: "outlet"}},
		off:       command{"1718.3.2.3.1.11.{tower}.{infeed}.{outlet}", 2},
		on:        command{"1718.3.2.3.1.11.{tower}.{infeed}.{outlet}", 1},
		status:    "1718.3.2.3.1.5.{tower}.{infeed}.{outlet}",
		states: statusValues{
			off: 0, on: 1, transitional: []namedValue{{2, "offWait"}, {3, "onWait"}},
			others: []namedValue{
				{4, "offError"},
				{5, "onError"},
				{6, "noComm"},
				{7, "reading"},
				{8, "offFuse"},
				{9, "onFuse"},
			},
		},
		// The allowed control states are the off states idle, wake-up, commanded, locked and event.
		auxColumns: []auxColumn{
			pendingColumn("1718.3.2.3.1.10.{tower}.{infeed}.{outlet}", 0, 2, 4, 6, 14),
			meterColumn("1718.3.2.3.1.14.{tower}.{infeed}.{outlet}"),
		},
		labelColumn: "1718.3.2.3.1.3.{tower}.{infeed}.{outlet}",
	},
	// The source is Sentry4-MIB (2023-03-10): st4OutletControlAction, st4OutletState and
	// st4OutletControlState. The entry was compared with a recording of a real device.
	{
		name:      "servertech-sentry4",
		title:     "Server Technology Sentry4, PRO1, PRO2",
		objectIDs: []string{"1718.4"},
		index:     []indexComponent{{name: "unit"}, {name: "cord"}, {name: "outlet"}},
		off:       command{"1718.4.1.8.5.1.2.{unit}.{cord}.{outlet}", 2},
		on:        command{"1718.4.1.8.5.1.2.{unit}.{cord}.{outlet}", 1},
		// The status has the type DeviceState. Secondary sources list 0 as off, as in Sentry3, but
		// the vendor's MIB defines 0 as unknown.
		status: "1718.4.1.8.3.1.1.{unit}.{cord}.{outlet}",
		states: statusValues{off: 2, on: 1, others: []namedValue{{0, "unknown"}}},
		auxColumns: []auxColumn{
			// The allowed control states are the off states idle, wake-up, commanded, locked and
			// event.
			pendingColumn("1718.4.1.8.5.1.1.{unit}.{cord}.{outlet}", 2, 4, 10, 14, 16),
			meterColumn("1718.4.1.8.3.1.7.{unit}.{cord}.{outlet}"), // This is st4OutletActivePower.
		},
		labelColumn: "1718.4.1.8.2.1.3.{unit}.{cord}.{outlet}",
	},
}
