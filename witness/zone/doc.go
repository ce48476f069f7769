// Package zone holds the replicated DNS state of the witnesses: the configured zones, their serials
// and DNSSEC keys, the records from dynamic updates, and external records in zones at other DNS
// providers.
//
// The package answers no queries. Its subpackage view translates a state into answers for package
// dnsfailover, dnssec creates keys, and external writes records to providers.
//
// Start reading at [Zones].
package zone
