//go:build !linux

package machine

// HasDescriptor is always true on the systems that run no broker.
func (Use) HasDescriptor() bool { return true }
