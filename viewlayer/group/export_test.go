package group

// ManyShares has the method that the coordinator finds by type assertion.
type ManyShares = manyShares
