package iosched

// Package segment exports Disk, so these methods stay for its users.

// Behind returns the typical duration of a write in ns, and whether commits have lately been queued.
//
// Deprecated: The broker no longer calls it.
func (d *Disk) Behind() (latency int64, behind bool) {
	state := StateOf(d)
	return state.Latency, state.Congested
}

// Limited reports whether the bandwidth and the IOPS of the disk are scarce.
//
// Deprecated: The broker no longer calls it.
func (d *Disk) Limited() bool { return StateOf(d).Limited }

// Committing reports whether there have been commits lately.
//
// Deprecated: The broker no longer calls it.
func (d *Disk) Committing() bool { return d.refreshed().Committing }

// RationsReads reports whether read-ahead would delay commits.
//
// Deprecated: The broker no longer calls it.
func (d *Disk) RationsReads() bool { return d.refreshed().RationsReads() }
