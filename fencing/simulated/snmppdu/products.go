package snmppdu

import (
	"maps"
	"strings"
)

// Profiles returns all simulated products by name. A name is the driver's model name, optionally
// followed by a slash and a variant. Profiles fills in a missing Model from the name, and a missing
// On.Column from Off.Column.
func Profiles() map[string]Profile {
	all := map[string]Profile{}
	maps.Copy(all, apcProfiles())
	maps.Copy(all, eatonAndHPEProfiles())
	maps.Copy(all, raritanAndServerTechProfiles())
	maps.Copy(all, vertivProfiles())
	maps.Copy(all, otherProfiles())
	for name, p := range all {
		if p.Model == "" {
			p.Model, _, _ = strings.Cut(name, "/")
		}
		if p.On.Column == "" {
			p.On.Column = p.Off.Column
		}
		all[name] = p
	}
	return all
}

// apcProfiles returns the APC products and similar ones. The sources are PowerNet-MIB 4.5.2 and
// CPDU-MIB 1.9, and CPS-MIB 2.9 and DellrPDU-MIB, which follow their design.
func apcProfiles() map[string]Profile {
	pendingColumn := func(column string) []ExtraColumn {
		return []ExtraColumn{{Column: column, Off: 2, On: 2, Pending: 1}}
	}
	rpdu2 := Profile{
		ObjectID:     "318.1.3.4.6",
		Outlets:      chainedOutlets(1, 24)[:24],
		Status:       StatusColumn{Column: "318.1.1.26.9.2.3.1.5", Off: 1, On: 2},
		Off:          Command{"318.1.1.26.9.2.4.1.5", 2},
		On:           Command{Value: 1},
		ExtraColumns: pendingColumn("318.1.1.26.9.2.3.1.6"),
		UnitColumn:   "318.1.1.26.9.2.3.1.2",
		NameColumn:   "318.1.1.26.9.2.3.1.3",
		NumberColumn: "318.1.1.26.9.2.3.1.4",
	}
	epdu := Profile{
		ObjectID:     "318.1.3.4.9",
		Outlets:      chainedOutlets(1, 8),
		Status:       StatusColumn{Column: "318.1.1.30.6.1.1.4", Off: 1, On: 2},
		Off:          Command{"318.1.1.30.6.2.1.4", 2},
		On:           Command{Value: 1},
		UnitColumn:   "318.1.1.30.6.1.1.2",
		NumberColumn: "318.1.1.30.6.1.1.3",
	}
	epdu2 := Profile{
		ObjectID:     "3808.1.1.6",
		Outlets:      chainedOutlets(1, 24),
		Status:       StatusColumn{Column: "3808.1.1.6.6.1.4.1.5", Off: 2, On: 1},
		Off:          Command{"3808.1.1.6.6.1.5.1.5", 2},
		On:           Command{Value: 1},
		ExtraColumns: pendingColumn("3808.1.1.6.6.1.4.1.6"),
		UnitColumn:   "3808.1.1.6.6.1.4.1.2",
		NumberColumn: "3808.1.1.6.6.1.4.1.3",
		NameColumn:   "3808.1.1.6.6.1.4.1.4",
	}
	masterSwitch := Profile{ // The status column also takes the commands.
		ObjectID:     "318.1.3.4.2",
		Outlets:      numberedOutlets(8),
		Status:       StatusColumn{Column: "318.1.1.4.4.2.1.3", Off: 2, On: 1, Rebooting: 3},
		Off:          Command{"318.1.1.4.4.2.1.3", 2},
		On:           Command{Value: 1},
		ExtraColumns: pendingColumn("318.1.1.4.4.2.1.2"),
		NameColumn:   "318.1.1.4.4.2.1.4",
	}
	msp := func(row string) Profile {
		return Profile{
			ObjectID:     "318.1.3.4.4",
			Outlets:      prefixedOutlets("1.", row, 8),
			Status:       StatusColumn{Column: "318.1.1.6.7.1.1.5", Off: 2, On: 1},
			Off:          Command{"318.1.1.6.5.1.1.5", 3},
			On:           Command{Value: 1},
			ExtraColumns: pendingColumn("318.1.1.6.7.1.1.6"),
			NameColumn:   "318.1.1.6.7.1.1.4",
		}
	}
	// An APDU10150SM with 40 outlets has 64 rows. In the unused rows, the status and the outlet
	// number both read 0.
	cpdu := func(root, id string) Profile {
		return Profile{
			ObjectID:     id,
			Outlets:      prefixedOutlets("1.", "1.", 40),
			Status:       StatusColumn{Column: root + ".5.4.1.4", Off: 0, On: 1},
			Off:          Command{root + ".5.5.1.4", 1},
			On:           Command{Value: 2},
			NumberColumn: root + ".5.4.1.2",
			NameColumn:   root + ".5.4.1.3",
			EmptyRows:    formatRange(41, 64, "1.%d"),
			EmptyState:   0,
		}
	}
	with := func(p Profile, change func(*Profile)) Profile {
		change(&p)
		return p
	}
	return map[string]Profile{
		"apc-rpdu": {
			ObjectID:     "318.1.3.4.5",
			Outlets:      numberedOutlets(8),
			Status:       StatusColumn{Column: "318.1.1.12.3.5.1.1.4", Off: 2, On: 1},
			Off:          Command{"318.1.1.12.3.3.1.1.4", 2},
			On:           Command{Value: 1},
			ExtraColumns: pendingColumn("318.1.1.12.3.5.1.1.5"),
			NameColumn:   "318.1.1.12.3.5.1.1.2",
		},
		"apc-rpdu/old-firmware": {
			ObjectID: "318.1.3.4.5",
			Outlets:  numberedOutlets(8),
			Status:   StatusColumn{Column: "318.1.1.12.3.5.1.1.4", Off: 2, On: 1},
			Off:      Command{"318.1.1.12.3.3.1.1.4", 2},
			On:       Command{Value: 1},
		},
		"apc-rpdu2":                rpdu2,
		"apc-rpdu2/four-on-a-port": with(rpdu2, func(p *Profile) { p.Outlets = chainedOutlets(4, 24) }),
		"apc-msp":                  msp("1."),
		"apc-msp/fence_apc_snmp":   msp("1.1."),
		"apc-masterswitch":         masterSwitch,
		"apc-masterswitch/AP7900B": with(masterSwitch, func(p *Profile) { p.ObjectID = "318.1.3.4.8" }),
		"apc-masterswitch-vm": {
			ObjectID:     "318.1.3.4.3",
			Outlets:      prefixedOutlets("1.", "1.", 8),
			Status:       StatusColumn{Column: "318.1.1.5.7.1.1.5", Off: 2, On: 1},
			Off:          Command{"318.1.1.5.5.1.1.5", 2},
			On:           Command{Value: 1},
			ExtraColumns: pendingColumn("318.1.1.5.7.1.1.6"),
			NameColumn:   "318.1.1.5.7.1.1.4",
		},
		"apc-epdu":               epdu,
		"apc-epdu/two-on-a-port": with(epdu, func(p *Profile) { p.Outlets = chainedOutlets(2, 8) }),
		"apc-epdu/metered": with(epdu, func(p *Profile) {
			p.Outlets = chainedOutlets(1, 4)
			p.EmptyRows = formatRange(5, 8, "%d")
			p.EmptyState = -1
		}),
		"apc-cpdu": cpdu("318.1.1.32", "318.1.1.32.1"),
		"enlogic":  cpdu("38446.1", "38446.1"),
		"cyberpower-epdu": {
			ObjectID:     "3808.1.1.3",
			Outlets:      numberedOutlets(24),
			Status:       StatusColumn{Column: "3808.1.1.3.3.5.1.1.4", Off: 2, On: 1},
			Off:          Command{"3808.1.1.3.3.3.1.1.4", 2},
			On:           Command{Value: 1},
			ExtraColumns: pendingColumn("3808.1.1.3.3.5.1.1.5"),
			NameColumn:   "3808.1.1.3.3.5.1.1.2",
			WattsColumn:  "3808.1.1.3.3.5.1.1.8",
		},
		"cyberpower-epdu2":                epdu2,
		"cyberpower-epdu2/four-on-a-port": with(epdu2, func(p *Profile) { p.Outlets = chainedOutlets(4, 24) }),
		"cyberpower-ats": {
			ObjectID:     "3808.1.1.5",
			Outlets:      numberedOutlets(19),
			Status:       StatusColumn{Column: "3808.1.1.5.6.3.1.3", Off: 2, On: 1},
			Off:          Command{"3808.1.1.5.6.5.1.3", 3},
			On:           Command{Value: 2},
			ExtraColumns: pendingColumn("3808.1.1.5.6.3.1.4"),
			NameColumn:   "3808.1.1.5.6.3.1.2",
		},
		"dell-rpdu": {
			ObjectID:     "674.10903.200.3.1",
			Outlets:      numberedOutlets(24),
			Status:       StatusColumn{Column: "674.10903.200.2.200.130.1.2.1.4", Off: 2, On: 1},
			Off:          Command{"674.10903.200.2.200.130.1.4.1.4", 2},
			On:           Command{Value: 1},
			ExtraColumns: pendingColumn("674.10903.200.2.200.130.1.2.1.5"),
			NumberColumn: "674.10903.200.2.200.130.1.2.1.2",
			NameColumn:   "674.10903.200.2.200.130.1.2.1.3",
		},
	}
}

// eatonAndHPEProfiles returns the Eaton, HPE and Panduit products, which belong to the same
// families. The sources are EATON-EPDU-MIB, PDU-MIB, EATON-EPDU-PU-SW-MIB, the nLogic table of
// Network UPS Tools, CPQPOWER-MIB and PANDUIT-MIB.
func eatonAndHPEProfiles() map[string]Profile {
	nlogic := func(root, id string) Profile {
		return Profile{
			ObjectID:    id,
			Outlets:     prefixedOutlets("1.", "1.", 24),
			Status:      StatusColumn{Column: root + ".5.2.1.1", Off: 1, On: 2, Transitioning: 3, Rebooting: 4},
			Off:         Command{root + ".5.2.1.2", 0},
			On:          Command{root + ".5.2.1.3", 0},
			NameColumn:  root + ".5.1.1.2",
			WattsColumn: root + ".5.1.1.13",
		}
	}
	eatonNlogic := nlogic("534.7.1", "534.7.1")
	eatonNlogic.Off, eatonNlogic.On = Command{"534.7.1.5.2.1.10", 1}, Command{"534.7.1.5.2.1.10", 2}
	hpe3 := nlogic("232.165.11", "232.165.11") // On a recorded device, rows 25 to 48 read 0.
	hpe3.IDAsText, hpe3.EmptyRows = true, formatRange(25, 48, "1.%d")
	return map[string]Profile{
		"eaton-epdu": {
			ObjectID:    "534.6.6.7",
			Outlets:     prefixedOutlets("0.", "0.", 24),
			Status:      StatusColumn{Column: "534.6.6.7.6.6.1.2", Off: 0, On: 1, Transitioning: 2, Rebooting: 3},
			Off:         Command{"534.6.6.7.6.6.1.3", 0},
			On:          Command{"534.6.6.7.6.6.1.4", 0},
			NameColumn:  "534.6.6.7.6.1.1.3",
			WattsColumn: "534.6.6.7.6.5.1.3",
		},
		"eaton-nlogic": eatonNlogic,
		"eaton-revelation": { // A recorded device has the outlets 0 to 19.
			ObjectID:    "534.6.6.6",
			Outlets:     append([]OutletSpec{{Name: "0", Row: "0"}}, numberedOutlets(19)...),
			Status:      StatusColumn{Column: "534.6.6.6.1.2.2.1.3", Off: 0, On: 1, Rebooting: 2},
			Off:         Command{"534.6.6.6.1.2.2.1.3", 0},
			On:          Command{Value: 1},
			NameColumn:  "534.6.6.6.1.2.2.1.2",
			WattsColumn: "534.6.6.6.1.2.2.1.7",
		},
		"eaton-pulizzi": { // Command object 1 switches all outlets.
			ObjectID:     "20677.1",
			Outlets:      scalarOutlets(36, func(i int) int { return i }, func(i int) int { return i + 1 }),
			Status:       StatusColumn{Column: "20677.2.6.3", Off: 2, On: 1},
			Off:          Command{"20677.2.6.2", 2},
			On:           Command{Value: 1},
			ExtraObjects: []Object{{OID: "20677.2.6.2.1.0", Type: "INTEGER", Value: "4", Writable: true}},
		},
		"hpe-epdu": {
			ObjectID:    "232.165.7",
			Outlets:     prefixedOutlets("0.", "0.", 8),
			Status:      StatusColumn{Column: "232.165.7.5.2.1.1", Off: 1, On: 2, Transitioning: 3, Rebooting: 4},
			Off:         Command{"232.165.7.5.2.1.2", 0},
			On:          Command{"232.165.7.5.2.1.3", 0},
			NameColumn:  "232.165.7.5.1.1.2",
			WattsColumn: "232.165.7.5.1.1.14",
		},
		"hpe-pdu3":   hpe3,
		"panduit-g5": nlogic("19536.10.1", "19536.10.1"),
	}
}

// raritanAndServerTechProfiles returns the Raritan and Server Technology products. The sources are
// PDU2-MIB, PDU-MIB, Sentry3-MIB and Sentry4-MIB.
func raritanAndServerTechProfiles() map[string]Profile {
	px1 := func(root, id string) Profile {
		return Profile{
			ObjectID:    id,
			Outlets:     numberedOutlets(12),
			Status:      StatusColumn{Column: root + ".1.2.2.1.3", Off: 0, On: 1, Rebooting: 2},
			Off:         Command{root + ".1.2.2.1.3", 0},
			On:          Command{Value: 1},
			NameColumn:  root + ".1.2.2.1.2",
			WattsColumn: root + ".1.2.2.1.7",
		}
	}
	first := px1("13742", "13742")
	first.Status.Column = "13742.1.2.2.1.3"
	first.Off.Column = "13742.1.2.2.1.3"
	first.NameColumn = "13742.1.2.2.1.2"
	first.WattsColumn = ""
	return map[string]Profile{
		"raritan-px2": { // No object shows that a power cycle is in progress.
			ObjectID:    "13742.6",
			Outlets:     prefixedOutlets("1.", "1.", 24),
			Status:      StatusColumn{Column: "13742.6.4.1.2.1.3", Off: 8, On: 7},
			Off:         Command{"13742.6.4.1.2.1.2", 0},
			On:          Command{Value: 1},
			NameColumn:  "13742.6.3.5.3.1.3",
			WattsColumn: "13742.6.5.4.3.1.4.*.5",
		},
		"raritan-px1":       px1("13742.4", "13742.4"),
		"raritan-px1/first": first,
		"servertech-sentry3": {
			ObjectID:     "1718.3",
			Outlets:      prefixedOutlets("1.1.", "1.1.", 24),
			Status:       StatusColumn{Column: "1718.3.2.3.1.5", Off: 0, On: 1, Transitioning: 2},
			Off:          Command{"1718.3.2.3.1.11", 2},
			On:           Command{Value: 1},
			NameColumn:   "1718.3.2.3.1.3",
			WattsColumn:  "1718.3.2.3.1.14",
			ExtraColumns: []ExtraColumn{{Column: "1718.3.2.3.1.10", Off: 4, On: 5, Pending: 8}},
		},
		"servertech-sentry4": {
			ObjectID:     "1718.4",
			Outlets:      prefixedOutlets("1.1.", "1.1.", 48),
			Status:       StatusColumn{Column: "1718.4.1.8.3.1.1", Off: 2, On: 1},
			Off:          Command{"1718.4.1.8.5.1.2", 2},
			On:           Command{Value: 1},
			NameColumn:   "1718.4.1.8.2.1.3",
			WattsColumn:  "1718.4.1.8.3.1.7",
			ExtraColumns: []ExtraColumn{{Column: "1718.4.1.8.5.1.1", Off: 10, On: 11, Pending: 12}},
		},
	}
}

// vertivProfiles returns the Vertiv and Avocent products. The sources are VERTIV-V5-MIB,
// LIEBERT-GP-PDU-MIB, PM-MIB, ACS-MIB and ACS8000-MIB.
func vertivProfiles() map[string]Profile {
	avocent := func(product, id string) Profile {
		return Profile{
			ObjectID: id, Outlets: prefixedOutlets("1.1.", "1.1.", 20), NameColumn: product + ".2.5.5.1.4",
			Status: StatusColumn{
				Column:        product + ".2.5.5.1.5",
				Off:           1,
				On:            2,
				Transitioning: 6,
				Rebooting:     5,
				Locked:        4,
			},
			Off: Command{product + ".2.5.5.1.6", 3}, On: Command{Value: 2},
		}
	}
	return map[string]Profile{
		"vertiv-geist": {
			ObjectID:     "21239.42.1.53",
			Outlets:      numberedOutlets(24),
			Status:       StatusColumn{Column: "21239.5.2.3.5.1.4", Off: 2, On: 1, Transitioning: 3, Rebooting: 6},
			Off:          Command{"21239.5.2.3.5.1.6", 4},
			On:           Command{Value: 2},
			NameColumn:   "21239.5.2.3.5.1.3",
			WattsColumn:  "21239.5.2.3.6.1.12",
			ExtraColumns: []ExtraColumn{{Column: "21239.5.2.3.5.1.5", Off: 2, On: 2, Failed: 1}},
		},
		"vertiv-mph": { // A recorded device uses branch 2. The command column is also readable.
			ObjectID:     "476.1.42",
			Outlets:      prefixedOutlets("1.2.", "1.2.", 16),
			Status:       StatusColumn{Column: "476.1.42.3.8.50.20.1.95", Off: 1, On: 2},
			Off:          Command{"476.1.42.3.8.50.20.1.100", 0},
			On:           Command{Value: 1},
			NameColumn:   "476.1.42.3.8.50.20.1.10",
			WattsColumn:  "476.1.42.3.8.50.20.1.65",
			ExtraColumns: []ExtraColumn{{Column: "476.1.42.3.8.50.20.1.100", Off: 0, On: 1, Pending: 2}},
		},
		"avocent-pm":           avocent("10418.17", "10418.17.1.7"),
		"avocent-pm/PM-10":     avocent("10418.17", "10418.17.1.1"),
		"avocent-acs":          avocent("10418.16", "10418.16.1.2"),
		"avocent-acs/ACS-8000": avocent("10418.26", "10418.26.1.1"),
	}
}

// otherProfiles returns the remaining products, each of which has its own MIB.
func otherProfiles() map[string]Profile {
	tripp := func(root, state, command, id string) Profile {
		return Profile{
			ObjectID: id,
			Outlets:  prefixedOutlets("1.", "1.", 24),
			Status:   StatusColumn{Column: root + "." + state, Off: 1, On: 2},
			Off:      Command{root + "." + command, 1},
			On:       Command{Value: 2},
		}
	}
	metered := func(p Profile, watts string) Profile {
		p.WattsColumn = watts
		return p
	}
	tripp12 := tripp("850.100.1.10.2.1", "2", "4", "850.1")
	tripp12.Outlets = numberedOutlets(3)
	ibm := func(column, firmware string) Profile {
		return Profile{
			ObjectID:     "2.6.223",
			Outlets:      numberedOutlets(12),
			Status:       StatusColumn{Column: "2.6.223.8.2.2.1." + column, Off: 0, On: 1, Rebooting: 2},
			Off:          Command{"2.6.223.8.2.2.1." + column, 0},
			On:           Command{Value: 1},
			NameColumn:   "2.6.223.8.2.2.1.2",
			ExtraObjects: []Object{{OID: "2.6.223.7.3.0", Type: "STRING", Value: firmware}},
		}
	}
	ibm13 := ibm("13", "OPDP_sLEN_v01.3_4")
	// This column is an unset threshold in mA.
	for _, oid := range formatRange(1, 12, "2.6.223.8.2.2.1.11.%d") {
		ibm13.ExtraObjects = append(ibm13.ExtraObjects, Object{OID: oid, Type: "GAUGE", Value: "0", Writable: true})
	}
	gude := func(column, id string) Profile {
		return Profile{
			ObjectID: id,
			Outlets:  numberedOutlets(8),
			Status:   StatusColumn{Column: column, Off: 0, On: 1},
			Off:      Command{column, 0},
			On:       Command{Value: 1},
		}
	}
	baytech := func(column string, outlets []OutletSpec) Profile {
		return Profile{
			ObjectID: "4779",
			Outlets:  outlets,
			Status:   StatusColumn{Column: column, Off: 0, On: 1, Rebooting: 2},
			Off:      Command{column, 0},
			On:       Command{Value: 1},
		}
	}
	wti := func(root, id string) Profile {
		return Profile{
			ObjectID:         id,
			Outlets:          numberedOutlets(8),
			Status:           StatusColumn{Column: root + ".100.200.1.3", Off: 0, On: 1},
			Off:              Command{root + ".100.200.1.4", 6},
			On:               Command{Value: 5},
			NameColumn:       root + ".100.200.1.5",
			TwoPhaseCommands: true,
		}
	}
	aten := formatRange(19, 44, "%d.0") // These are the objects for outlets that a 16-outlet PDU lacks.
	return map[string]Profile{
		"tripplite":        tripp("850.10.2.3.5.1", "2", "4", "850.1"),
		"tripplite-12":     tripp12,
		"tripplite-lx":     metered(tripp("850.1.1.3.2.3.3.1.1", "4", "6", "850.1.1.1"), "850.1.1.3.2.3.3.1.1.9"),
		"tripplite-lx-ups": metered(tripp("850.1.1.3.1.3.5.1.1", "4", "6", "850.1.1.1"), "850.1.1.3.1.3.5.1.1.9"),
		"tripplite-lx-ats": metered(tripp("850.1.1.3.4.3.3.1.1", "4", "6", "850.1.1.1"), "850.1.1.3.4.3.3.1.1.9"),
		"ibm-ipdu":         ibm13,
		"ibm-ipdu/first":   ibm("11", "OPDP_sIBM_v01.2_1"),
		"aten-pe": { // atenObject explains the numbering of the objects.
			ObjectID:   "21317",
			Outlets:    scalarOutlets(16, atenObject, atenObject),
			Status:     StatusColumn{Column: "21317.1.3.2.2.2.2", Off: 1, On: 2, Transitioning: 3, Rebooting: 4},
			Off:        Command{"21317.1.3.2.2.2.2", 1},
			On:         Command{Value: 2},
			EmptyRows:  aten,
			EmptyState: 7,
		},
		"aten-pe2": {
			ObjectID: "21317",
			Outlets:  prefixedOutlets("1.", "1.", 42),
			Status:   StatusColumn{Column: "21317.1.3.2.3.2.3.3.1.1", Off: 1, On: 2, Transitioning: 3, Rebooting: 4},
			Off:      Command{"21317.1.3.2.3.2.3.3.1.1", 1},
			On:       Command{Value: 2},
		},
		"baytech":         baytech("4779.1.3.5.3.1.3", prefixedOutlets("1.", "1.", 8)),
		"baytech-chained": baytech("4779.1.3.5.6.1.4", prefixedOutlets("1.2.", "1.2.", 8)),
		"chatsworth": { // The device reports a garbled sysObjectID.
			ObjectID: ".0.10.43.6.1.4.1",
			Outlets:  scalarOutlets(24, func(i int) int { return i }, func(i int) int { return i }),
			Status:   StatusColumn{Column: "30932.1.1.3.7", Off: 0, On: 1},
			Off:      Command{"30932.1.1.4.1", 0},
			On:       Command{Value: 1},
		},
		"dataprobe-iboot-pdu": {
			ObjectID:     "1418.6",
			Outlets:      numberedOutlets(8),
			Status:       StatusColumn{Column: "1418.6.5.1.7", Off: 0, On: 1},
			Off:          Command{"1418.6.5.1.5", 0},
			On:           Command{Value: 1},
			ExtraColumns: []ExtraColumn{{Column: "1418.6.5.1.6", Off: 0, On: 1, Pending: 2}},
		},
		"gude-snmp":      gude("28507.58.1.3.1.2.1.3", "28507.58"),
		"gude-snmp/1202": gude("28507.43.1.3.1.2.1.3", "28507.43"),
		"gude-snmp/8":    gude("28507.1.1.2.2.1.3", "28507.1"),
		"gude-snmp/24":   gude("28507.5.1.1.2.1.3", "28507.5"),
		"gude-snmp/2x6":  gude("28507.6.1.2.2.1.3", "28507.6"),
		"ict": {
			ObjectID:   "39145.10",
			Outlets:    append([]OutletSpec{{Name: "0", Row: "0"}}, numberedOutlets(11)...),
			Status:     StatusColumn{Column: "39145.10.8.1.5", Off: 2, On: 1},
			Off:        Command{"39145.10.8.1.5", 2},
			On:         Command{Value: 1},
			NameColumn: "39145.10.8.1.2",
		},
		"ipoman": {
			ObjectID: "2468.1.4.2.1",
			Outlets:  numberedOutlets(12),
			Status:   StatusColumn{Column: "2468.1.4.2.1.3.2.3.1.2", Off: 2, On: 3, Rebooting: 4},
			Off:      Command{"2468.1.4.2.1.3.2.4.1.2", 4},
			On:       Command{Value: 3},
		},
		"netio-snmp": {
			ObjectID:    "47952.1",
			Outlets:     numberedOutlets(4),
			Status:      StatusColumn{Column: "47952.1.1.1.3", Off: 0, On: 1},
			Off:         Command{"47952.1.1.1.5", 0},
			On:          Command{Value: 1},
			NameColumn:  "47952.1.1.1.2",
			WattsColumn: "47952.1.1.1.25",
		},
		"planet-ipdu": {
			ObjectID: "10456",
			Outlets:  numberedOutlets(8),
			Status:   StatusColumn{Column: "10456.3.3.3.1.4", Off: 0, On: 1, Transitioning: 2, Rebooting: 3},
			Off:      Command{"10456.3.3.3.1.5", 2},
			On:       Command{Value: 1},
		},
		"powertek-sps": {
			ObjectID: "42610.1.4.4",
			Outlets:  numberedOutlets(24),
			Status:   StatusColumn{Column: "42610.1.4.4.1.6.2.1.2.1.2", Off: 1, On: 2},
			Off:      Command{"42610.1.4.4.1.6.2.1.4.1.2", 3},
			On:       Command{Value: 1},
		},
		"rnx-updu": {
			ObjectID:     "55108.1.0",
			Outlets:      prefixedOutlets("0.", "0.", 12),
			Status:       StatusColumn{Column: "55108.1.4.1.1.4", Off: 0, On: 1},
			Off:          Command{"55108.1.4.1.1.3", 0},
			On:           Command{Value: 1},
			ExtraColumns: []ExtraColumn{{Column: "55108.1.4.1.1.5", Off: 0, On: 0, Failed: 1}},
		},
		"synaccess": {
			ObjectID:   "21728.3",
			Outlets:    numberedOutlets(8),
			Status:     StatusColumn{Column: "21728.3.2.1.1.3", Off: 2, On: 1},
			Off:        Command{"21728.3.2.1.1.4", 2},
			On:         Command{Value: 1},
			NameColumn: "21728.3.2.1.1.2",
		},
		"teltronix": {
			ObjectID: "23620",
			Outlets:  numberedOutlets(8),
			Status:   StatusColumn{Column: "23620.1.2.2.1.4", Off: 1, On: 2},
			Off:      Command{"23620.1.2.2.1.4", 1},
			On:       Command{Value: 2},
		},
		"wti-power":                  wti("2634.3", "2634.6.8"),
		"wti-power/a-console-server": wti("2634.1", "2634.1"),
	}
}

// atenObject returns the number of the MIB object for an outlet of an ATEN PDU. Outlets 1 to 8 are
// objects 2 to 9, and outlets from 9 on are objects from 11 on, because object 10 is a table.
func atenObject(outlet int) int {
	if outlet < 9 {
		return outlet + 1
	}
	return outlet + 2
}
