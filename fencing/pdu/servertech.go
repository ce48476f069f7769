package pdu

// Both tell in a column of its own, the control state, whether an outlet that is off will go on by itself.
var serverTechnology = []model{
	{ // Sentry3-MIB (2016-01-25) outletControlAction, outletStatus, outletControlState; recorded
		name: "servertech-sentry3", title: "Server Technology Sentry3",
		objectIDs: []string{"1718.3"}, index: []component{{name: "tower"}, {name: "infeed"}, {name: "outlet"}},
		off: command{"1718.3.2.3.1.11.{tower}.{infeed}.{outlet}", 2}, on: command{"1718.3.2.3.1.11.{tower}.{infeed}.{outlet}", 1},
		status: "1718.3.2.3.1.5.{tower}.{infeed}.{outlet}",
		states: states{
			off: 0, on: 1, moving: []word{{2, "offWait"}, {3, "onWait"}},
			others: []word{{4, "offError"}, {5, "onError"}, {6, "noComm"}, {7, "reading"}, {8, "offFuse"}, {9, "onFuse"}},
		},
		beside: []beside{pending("1718.3.2.3.1.10.{tower}.{infeed}.{outlet}", 0, 2, 4, 6, 14), power("1718.3.2.3.1.14.{tower}.{infeed}.{outlet}")}, // idle, wake-up, ordered, locked, event
		label:  "1718.3.2.3.1.3.{tower}.{infeed}.{outlet}",
	},
	{ // Sentry4-MIB (2023-03-10) st4OutletControlAction, st4OutletState, st4OutletControlState; recorded
		name: "servertech-sentry4", title: "Server Technology Sentry4, PRO1, PRO2",
		objectIDs: []string{"1718.4"}, index: []component{{name: "unit"}, {name: "cord"}, {name: "outlet"}},
		off: command{"1718.4.1.8.5.1.2.{unit}.{cord}.{outlet}", 2}, on: command{"1718.4.1.8.5.1.2.{unit}.{cord}.{outlet}", 1},
		// DeviceState. Secondary tables give 0 as off, as in Sentry3; in the vendor's MIB 0 is unknown.
		status: "1718.4.1.8.3.1.1.{unit}.{cord}.{outlet}", states: states{off: 2, on: 1, others: []word{{0, "unknown"}}},
		beside: []beside{
			pending("1718.4.1.8.5.1.1.{unit}.{cord}.{outlet}", 2, 4, 10, 14, 16), // idle, wake-up, ordered, locked, event
			power("1718.4.1.8.3.1.7.{unit}.{cord}.{outlet}"),                     // st4OutletActivePower
		},
		label: "1718.4.1.8.2.1.3.{unit}.{cord}.{outlet}",
	},
}
