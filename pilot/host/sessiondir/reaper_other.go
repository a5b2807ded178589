//go:build !linux

package sessiondir

// StartReaper does nothing: reapers are for hosts that queueing systems choose.
func StartReaper(string, string, *Dir) (dismiss func(), err error) { return func() {}, nil }

func IgnoreSignals() {}
