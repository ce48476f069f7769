// Package loss tests the data loss that the witnesses report after a failover. It cuts the power of
// a primary, promotes a lagging replica, and compares the reported loss with the rows that are
// really missing. To count those rows, it starts a copy of the old primary's data in isolation.
package loss
