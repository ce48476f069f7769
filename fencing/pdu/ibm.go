package pdu

import (
	"regexp"
	"strconv"

	"github.com/gosnmp/gosnmp"
)

// Since firmware 1.3, the outlet state is in column 13. Column 11, which used to hold the state,
// now holds a warning threshold in mA. That threshold is 0 unless it has been set, which would read
// as off. The firmware version and the type of column 11 must therefore both indicate the same
// variant.
const ibmFirmwareOID, ibmLegacyStateOID = "2.6.223.7.3.0", "2.6.223.8.2.2.1.11.{outlet}"

// ibmModels lists the two firmware variants of the IBM and Lenovo iPDU.
var ibmModels = []model{
	// The source is IBM-PDU-MIB (2012-05-31), ibmPduOutletState. The sysObjectID is from a
	// recording of a real device.
	{
		name: "ibm-ipdu", title: "IBM, Lenovo iPDU",
		objectIDs: []string{"2.6.223"}, index: outletIndex,
		off: command{"2.6.223.8.2.2.1.13.{outlet}", 0}, on: command{"2.6.223.8.2.2.1.13.{outlet}", 1},
		status: "2.6.223.8.2.2.1.13.{outlet}",
		states: statusValues{
			off: 0,
			on:  1,
			transitional: []namedValue{
				{2, "cycling"},
				{3, "delaySwitch10"},
				{4, "delaySwitch30"},
				{5, "delaySwitch60"},
			},
			others: []namedValue{{-1, "error"}},
		},
		labelColumn: "2.6.223.8.2.2.1.2.{outlet}",
		variantChecks: []variantCheck{
			{
				ibmFirmwareOID,
				"firmware",
				func(v gosnmp.SnmpPDU) bool { return parseIBMRelease(stringValue(v)) >= 1003 },
			},
			{ibmLegacyStateOID, "column 11", func(v gosnmp.SnmpPDU) bool { return v.Type == gosnmp.Gauge32 }},
		},
	},
	{ // The source is IBMiPDU in fence_ipdu, which was written for the firmware OPDP_sIBM_v01.2_1.
		name: "ibm-ipdu", title: "IBM iPDU with early firmware",
		objectIDs: []string{"2.6.223"}, index: outletIndex,
		off: command{ibmLegacyStateOID, 0}, on: command{ibmLegacyStateOID, 1},
		status: ibmLegacyStateOID, states: statusValues{off: 0, on: 1, transitional: []namedValue{{2, "cycling"}}},
		labelColumn: "2.6.223.8.2.2.1.2.{outlet}",
		variantChecks: []variantCheck{
			{ibmFirmwareOID, "firmware", isLegacyIBMFirmware},
			{ibmLegacyStateOID, "column 11", func(v gosnmp.SnmpPDU) bool { return v.Type == gosnmp.Integer }},
		},
	},
}

// isLegacyIBMFirmware reports whether an SNMP value names a firmware before version 1.3.
func isLegacyIBMFirmware(firmware gosnmp.SnmpPDU) bool {
	release := parseIBMRelease(stringValue(firmware))
	return release > 0 && release < 1003
}

var ibmFirmwarePattern = regexp.MustCompile(`^OPDP_s(IBM|LEN)_v(\d{1,3})\.(\d{1,3})_`)

// parseIBMRelease converts a firmware name to 1000*major + minor, such as 1003 for
// OPDP_sIBM_v01.3_3. It returns 0 for any other text. All Lenovo firmware has the new layout, so it
// gives at least 1003.
func parseIBMRelease(name string) int {
	match := ibmFirmwarePattern.FindStringSubmatch(name)
	if match == nil {
		return 0
	}
	major, _ := strconv.Atoi(match[2]) // The pattern guarantees digits.
	minor, _ := strconv.Atoi(match[3])
	if release := 1000*major + minor; match[1] == "IBM" || release >= 1003 {
		return release
	}
	return 1003
}
