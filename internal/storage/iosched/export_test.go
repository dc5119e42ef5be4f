package iosched

// HasRoom reports whether Begin would return at once. The caller is the only user of the disk.
func HasRoom(d *Disk) bool { return d.roomLocked(d.clock()) > 0 }
