// Package loss promotes a replica that is behind, after a power loss of its primary, and holds the loss that the witnesses print
// against the rows that are missing. Those are counted in the data of the old primary, which is started in isolation.
package loss
