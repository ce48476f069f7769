// Package zone is what the witnesses keep for DNS: zones as declared, their serials and DNSSEC keys, records that programs wrote,
// and external records in the zones of others. It answers no query: view/ turns a state into answers for package dnsfailover,
// dnssec/ makes keys, external/ writes to providers.
//
// Start at [Zones].
package zone
