package engine

// Open returns the number of logs that count for the limit now.
func (limit *OpenLimit) Open() int64 { return limit.open.Load() }
