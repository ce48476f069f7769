package pdu

// atenStates holds the status values of an ATEN outlet.
var atenStates = statusValues{
	off:          1,
	on:           2,
	transitional: []namedValue{{3, "pending"}, {4, "reboot"}},
	others:       []namedValue{{5, "fault"}, {6, "noauth"}, {8, "pop"}, {-3000000, "station offline"}},
	absent:       []namedValue{{7, "not-support"}},
}

// atenModels lists the ATEN product lines. A real device was recorded with the sysObjectID 21317.
// Supermicro BMCs report the same sysObjectID, but have none of these objects.
var atenModels = []model{
	// The source is ATEN-PE-CFG 1.1.115 (2013-10-31), outlet1Status and the following objects. The
	// entry was compared with a recording of a device with 16 outlets. Object 10 is a table, so the
	// template skips it.
	{
		name: "aten-pe", title: "ATEN PE",
		objectIDs: []string{"21317.1.3", "=21317"}, index: outletIndex,
		off: command{"21317.1.3.2.2.2.2.{outlet+1!10}.0", 1}, on: command{"21317.1.3.2.2.2.2.{outlet+1!10}.0", 2},
		status: "21317.1.3.2.2.2.2.{outlet+1!10}.0", states: atenStates,
	},
	{ // The source is ATEN-PE2-CFG (2018-01-23).
		name:      "aten-pe2",
		title:     "ATEN PE with newer firmware",
		objectIDs: []string{"21317.1.3", "=21317"},
		index:     []indexComponent{{"station", "1"}, {name: "outlet"}},
		off:       command{"21317.1.3.2.3.2.3.3.1.1.{station}.{outlet}", 1},
		on:        command{"21317.1.3.2.3.2.3.3.1.1.{station}.{outlet}", 2},
		status:    "21317.1.3.2.3.2.3.3.1.1.{station}.{outlet}",
		states:    atenStates,
	},
}
