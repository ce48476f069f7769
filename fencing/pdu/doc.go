// Package pdu fences a host by switching off its outlets on a power distribution unit (PDU) over
// SNMP. README.md describes the settings.
//
// The library gosnmp sends the requests. The table of models (models.go) defines which objects are
// written and read for each vendor, and what their values mean. read.go decides whether an outlet
// counts as off.
package pdu
