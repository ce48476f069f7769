package pdu

// The states of an ATEN outlet.
var atenStates = states{
	off: 1, on: 2, moving: []word{{3, "pending"}, {4, "reboot"}},
	others: []word{{5, "fault"}, {6, "noauth"}, {8, "pop"}, {-3000000, "station offline"}}, absent: []word{{7, "not-support"}},
}

// The recorded sysObjectID is 21317, which a BMC of Supermicro tells too; that has no such objects.
var aten = []model{
	{ // ATEN-PE-CFG 1.1.115 (2013-10-31) outlet1Status and following; recorded with 16 outlets. Object 10 is a table.
		name: "aten-pe", title: "ATEN PE",
		objectIDs: []string{"21317.1.3", "=21317"}, index: plain,
		off: command{"21317.1.3.2.2.2.2.{outlet+1!10}.0", 1}, on: command{"21317.1.3.2.2.2.2.{outlet+1!10}.0", 2},
		status: "21317.1.3.2.2.2.2.{outlet+1!10}.0", states: atenStates,
	},
	{ // ATEN-PE2-CFG (2018-01-23)
		name: "aten-pe2", title: "ATEN PE, newer firmware",
		objectIDs: []string{"21317.1.3", "=21317"}, index: []component{{"station", "1"}, {name: "outlet"}},
		off: command{"21317.1.3.2.3.2.3.3.1.1.{station}.{outlet}", 1}, on: command{"21317.1.3.2.3.2.3.3.1.1.{station}.{outlet}", 2},
		status: "21317.1.3.2.3.2.3.3.1.1.{station}.{outlet}", states: atenStates,
	},
}
