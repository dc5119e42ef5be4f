package engine

// Open returns the number of logs that count for the limit now.
func (limit *OpenLimit) Open() int64 { return limit.open.Load() }

// Evictions counts the old segments that were closed to make room for others. While it grows, a
// reader must use each segment as soon as it is open, because it may never find all of them open.
func (limit *OpenLimit) Evictions() int64 { return limit.evictions.Load() }
