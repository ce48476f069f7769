package pdu

var (
	baytechStates = statusValues{
		off:          0,
		on:           1,
		transitional: []namedValue{{2, "reboot"}},
		others:       []namedValue{{3, "lockon"}, {4, "lockoff"}, {5, "unlock"}, {6, "unknown"}},
	}
	pendingStates = statusValues{off: 1, on: 2, transitional: []namedValue{{3, "pendingOff"}, {4, "pendingOn"}}}
	portIndex     = []indexComponent{{name: "port"}}
)

// otherVendorModels lists the product lines of vendors that have only a few entries.
var otherVendorModels = []model{
	{ // The source is Baytech-MIB-403-1, sBTAModulesRPCOutletState.
		name:        "baytech",
		title:       "BayTech",
		objectIDs:   []string{"4779"},
		index:       unitFromOneIndex,
		off:         command{"4779.1.3.5.3.1.3.{unit}.{outlet}", 0},
		on:          command{"4779.1.3.5.3.1.3.{unit}.{outlet}", 1},
		status:      "4779.1.3.5.3.1.3.{unit}.{outlet}",
		states:      baytechStates,
		labelColumn: "4779.1.3.5.3.1.4.{unit}.{outlet}",
	},
	{ // The MIB object is sRPCOutletState.
		name:        "baytech-chained",
		title:       "BayTech PDU addressed by module and port",
		objectIDs:   []string{"4779"},
		index:       []indexComponent{{name: "module"}, {name: "port"}, {name: "outlet"}},
		off:         command{"4779.1.3.5.6.1.4.{module}.{port}.{outlet}", 0},
		on:          command{"4779.1.3.5.6.1.4.{module}.{port}.{outlet}", 1},
		status:      "4779.1.3.5.6.1.4.{module}.{port}.{outlet}",
		states:      baytechStates,
		labelColumn: "4779.1.3.5.6.1.5.{module}.{port}.{outlet}",
	},
	// The source is CPI-UNITY-MIB (2019-03-01). A real device was recorded with the garbled
	// sysObjectID below.
	{
		name: "chatsworth", title: "Chatsworth eConnect",
		objectIDs: []string{"30932", "=.0.10.43.6.1.4.1"}, index: outletIndex,
		off: command{"30932.1.1.4.1.{outlet}.0", 0}, on: command{"30932.1.1.4.1.{outlet}.0", 1},
		status: "30932.1.1.3.7.{outlet}.0", states: statusValues{off: 0, on: 1},
	},
	// The source is IBOOTPDU-MIB (2017-10-25). Both the physical state and the requested state are
	// read.
	{
		name:       "dataprobe-iboot-pdu",
		title:      "Dataprobe iBoot-PDU",
		objectIDs:  []string{"1418.6"},
		index:      outletIndex,
		off:        command{"1418.6.5.1.5.{outlet}", 0},
		on:         command{"1418.6.5.1.5.{outlet}", 1},
		status:     "1418.6.5.1.7.{outlet}",
		states:     statusValues{off: 0, on: 1},
		auxColumns: []auxColumn{pendingColumn("1418.6.5.1.6.{outlet}", 0)},
	},
	// The source is DellrPDU-MIB 1.0r (2009-12-23): rPDUOutletSwitchedControlCmd and
	// rPDUOutletSwitchedStatusState. The sysObjectID is from a recording of a real device.
	{
		name:         "dell-rpdu",
		title:        "Dell rack PDU",
		objectIDs:    []string{"674.10903.200.3.1"},
		index:        outletIndex,
		off:          command{"674.10903.200.2.200.130.1.4.1.4.{row}", 2},
		on:           command{"674.10903.200.2.200.130.1.4.1.4.{row}", 1},
		status:       "674.10903.200.2.200.130.1.2.1.4.{row}",
		states:       statusValues{off: 2, on: 1, others: []namedValue{{3, "unknown"}}},
		auxColumns:   []auxColumn{pendingColumn("674.10903.200.2.200.130.1.2.1.5.{row}", 2)},
		numberColumn: "674.10903.200.2.200.130.1.2.1.2.{row}",
		labelColumn:  "674.10903.200.2.200.130.1.2.1.3.{row}",
	},
	// The source is ENLOGIC-PDU2-MIB (2020-05-21). The tables are those of apc-cpdu, including the
	// rows without an outlet. The sysObjectID is from a recording of a real device.
	{
		name: "enlogic", title: "Enlogic, nVent",
		objectIDs: []string{"38446.1"}, index: unitFromOneIndex,
		off: command{"38446.1.5.5.1.4.{unit}.{outlet}", 1}, on: command{"38446.1.5.5.1.4.{unit}.{outlet}", 2},
		status: "38446.1.5.4.1.4.{unit}.{outlet}", states: statusValues{off: 0, on: 1},
		numberColumn: "38446.1.5.4.1.2.{unit}.{outlet}", labelColumn: "38446.1.5.4.1.3.{unit}.{outlet}",
	},
	// The sources are the MIBs GUDEADS-EPC1202, 1292, 8221, 8226, 8316, ESB7214, EPC1104, 1105 and
	// ENC2302. The product number is part of every OID.
	{
		name: "gude-snmp", title: "GUDE Expert Power Control, Expert Switch Board or Expert Net Control",
		objectIDs: []string{
			"28507.43", "28507.50", "28507.56", "28507.58", "28507.64", "28507.67", "28507.68", "28507.69", "28507.70",
		},
		index: portIndex,
		off:   command{"{id}.1.3.1.2.1.3.{port}", 0}, on: command{"{id}.1.3.1.2.1.3.{port}", 1},
		status: "{id}.1.3.1.2.1.3.{port}", states: statusValues{off: 0, on: 1}, labelColumn: "{id}.1.3.1.2.1.2.{port}",
	},
	{ // The source is the MIB GUDEADS-EPC8X.
		name:        "gude-snmp",
		title:       "GUDE Expert Power Control 8",
		objectIDs:   []string{"28507.1"},
		index:       portIndex,
		off:         command{"28507.1.1.2.2.1.3.{port}", 0},
		on:          command{"28507.1.1.2.2.1.3.{port}", 1},
		status:      "28507.1.1.2.2.1.3.{port}",
		states:      statusValues{off: 0, on: 1},
		labelColumn: "28507.1.1.2.2.1.2.{port}",
	},
	{ // The source is the MIB GUDEADS-EPC24X.
		name:        "gude-snmp",
		title:       "GUDE Expert Power Control 24",
		objectIDs:   []string{"28507.5"},
		index:       portIndex,
		off:         command{"28507.5.1.1.2.1.3.{port}", 0},
		on:          command{"28507.5.1.1.2.1.3.{port}", 1},
		status:      "28507.5.1.1.2.1.3.{port}",
		states:      statusValues{off: 0, on: 1},
		labelColumn: "28507.5.1.1.2.1.2.{port}",
	},
	{ // The source is the MIB GUDEADS-EPC2X6.
		name:        "gude-snmp",
		title:       "GUDE Expert Power Control 2x6",
		objectIDs:   []string{"28507.6"},
		index:       portIndex,
		off:         command{"28507.6.1.2.2.1.3.{port}", 0},
		on:          command{"28507.6.1.2.2.1.3.{port}", 1},
		status:      "28507.6.1.2.2.1.3.{port}",
		states:      statusValues{off: 0, on: 1},
		labelColumn: "28507.6.1.2.2.1.2.{port}",
	},
	{ // The source is ICT-PDU-MIB. A recording of a real device has the outputs 0 to 11.
		name: "ict", title: "ICT distribution panel (direct current); SNMP numbers the outputs from 0",
		objectIDs: []string{"39145.10"}, index: []indexComponent{{name: "output"}},
		off: command{"39145.10.8.1.5.{output}", 2}, on: command{"39145.10.8.1.5.{output}", 1},
		status: "39145.10.8.1.5.{output}", states: statusValues{off: 2, on: 1}, labelColumn: "39145.10.8.1.2.{output}",
	},
	{ // The source is IPOMANII-MIB. The sysObjectID is from a recording of a real device.
		name: "ipoman", title: "Ingrasys iPoMan",
		objectIDs: []string{"2468.1.4.2.1"}, index: outletIndex,
		off: command{"2468.1.4.2.1.3.2.4.1.2.{outlet}", 4}, on: command{"2468.1.4.2.1.3.2.4.1.2.{outlet}", 3},
		status: "2468.1.4.2.1.3.2.3.1.2.{outlet}",
		states: statusValues{
			off:          2,
			on:           3,
			transitional: []namedValue{{4, "moving"}, {5, "moving"}, {6, "moving"}},
			others:       []namedValue{{1, "unknown"}},
		},
	},
	{ // The source is NETIO-PRODUCTS-NETIO-MIB (2017-03-27): netioOutputAction and netioOutputState.
		name: "netio-snmp", title: "NETIO",
		objectIDs: []string{"47952.1"}, index: []indexComponent{{name: "output"}},
		off: command{"47952.1.1.1.5.{output}", 0}, on: command{"47952.1.1.1.5.{output}", 1},
		status: "47952.1.1.1.3.{output}", states: statusValues{off: 0, on: 1}, labelColumn: "47952.1.1.1.2.{output}",
		auxColumns: []auxColumn{meterColumn("47952.1.1.1.25.{output}")},
	},
	// The source is PANDUIT-MIB (2023-07-24): pdug5OutletControlOffCmd and pdug5OutletControlOnCmd,
	// whose values are seconds, and pdug5OutletControlStatus. The sysObjectID is from a recording
	// of a real device.
	{
		name:        "panduit-g5",
		title:       "Panduit SmartZone G5",
		objectIDs:   []string{"19536.10.1"},
		index:       unitFromOneIndex,
		off:         command{"19536.10.1.5.2.1.2.{unit}.{outlet}", 0},
		on:          command{"19536.10.1.5.2.1.3.{unit}.{outlet}", 0},
		status:      "19536.10.1.5.2.1.1.{unit}.{outlet}",
		states:      pendingStates,
		labelColumn: "19536.10.1.5.1.1.2.{unit}.{outlet}",
		auxColumns:  []auxColumn{meterColumn("19536.10.1.5.1.1.13.{unit}.{outlet}")},
	},
	// The source is DIGIPDU-MIB (2009-04-16). The entry was compared with a recording of a device
	// with 8 outlets. The sysObjectID must match exactly, because the vendor's network switches are
	// below 10456.
	{
		name:      "planet-ipdu",
		title:     "Planet IPM",
		objectIDs: []string{"=10456"},
		index:     outletIndex,
		off:       command{"10456.3.3.3.1.5.{outlet}", 2},
		on:        command{"10456.3.3.3.1.5.{outlet}", 1},
		status:    "10456.3.3.3.1.4.{outlet}",
		states:    statusValues{off: 0, on: 1, transitional: []namedValue{{2, "moving"}, {3, "moving"}}},
	},
	{ // The source is SPSv1-MIB. The sysObjectID is from a recording of a real device.
		name:      "powertek-sps",
		title:     "PowerTek SPS",
		objectIDs: []string{"42610.1.4.4"},
		index:     []indexComponent{{"pdu", "1"}, {name: "outlet"}},
		off:       command{"42610.1.4.4.1.6.2.{pdu}.4.1.2.{outlet}", 3},
		on:        command{"42610.1.4.4.1.6.2.{pdu}.4.1.2.{outlet}", 1},
		status:    "42610.1.4.4.1.6.2.{pdu}.2.1.2.{outlet}",
		states:    statusValues{off: 1, on: 2},
	},
	// The source is RNX-UPDU-MIB (2022-09-09): upduRelayAdminStatus, upduRelayOperStatus and
	// upduRelayCondition. The sysObjectID is from a recording of a real device.
	{
		name:       "rnx-updu",
		title:      "Riedo UPDU or Bachmann BlueNet; a relay may feed several outlets",
		objectIDs:  []string{"55108.1"},
		index:      []indexComponent{{name: "module"}, {name: "relay"}},
		off:        command{"55108.1.4.1.1.3.{module}.{relay}", 0},
		on:         command{"55108.1.4.1.1.3.{module}.{relay}", 1},
		status:     "55108.1.4.1.1.4.{module}.{relay}",
		states:     statusValues{off: 0, on: 1, others: []namedValue{{2, "unknown"}}},
		auxColumns: []auxColumn{relayColumn("55108.1.4.1.1.5.{module}.{relay}", 0)},
	},
	{ // The source is SYNSYS-MIB (2020-03-20): outletAction and outletStatus.
		name:        "synaccess",
		title:       "Synaccess",
		objectIDs:   []string{"21728.3"},
		index:       outletIndex,
		off:         command{"21728.3.2.1.1.4.{outlet}", 2},
		on:          command{"21728.3.2.1.1.4.{outlet}", 1},
		status:      "21728.3.2.1.1.3.{outlet}",
		states:      statusValues{off: 2, on: 1},
		labelColumn: "21728.3.2.1.1.2.{outlet}",
	},
	// The source is SNMPDriverTeltronix in the former SNMP driver of OpenStack Ironic. No MIB was
	// available.
	{
		name: "teltronix", title: "Teltronix",
		objectIDs: []string{"23620"}, index: outletIndex,
		off: command{"23620.1.2.2.1.4.{outlet}", 1}, on: command{"23620.1.2.2.1.4.{outlet}", 2},
		status: "23620.1.2.2.1.4.{outlet}", states: statusValues{off: 1, on: 2},
	},
	// The sources are WTI-POWER-MIB (2016-04-01), plugAction and plugStatus, and the vendor's
	// guide. The entry was compared with a recording of a device with 8 plugs.
	{
		name:              "wti-power",
		title:             "WTI",
		objectIDs:         []string{"2634.3", "2634.6.8"},
		index:             []indexComponent{{name: "plug"}},
		off:               command{"2634.3.100.200.1.4.{plug}", 6},
		on:                command{"2634.3.100.200.1.4.{plug}", 5},
		runsMarkedActions: true,
		status:            "2634.3.100.200.1.3.{plug}",
		states:            statusValues{off: 0, on: 1},
		labelColumn:       "2634.3.100.200.1.5.{plug}",
	},
	{ // This variant has the same tables under another OID.
		name:              "wti-power",
		title:             "WTI console server with plugs",
		objectIDs:         []string{"2634.1"},
		index:             []indexComponent{{name: "plug"}},
		off:               command{"2634.1.100.200.1.4.{plug}", 6},
		on:                command{"2634.1.100.200.1.4.{plug}", 5},
		runsMarkedActions: true,
		status:            "2634.1.100.200.1.3.{plug}",
		states:            statusValues{off: 0, on: 1},
		labelColumn:       "2634.1.100.200.1.5.{plug}",
	},
}
