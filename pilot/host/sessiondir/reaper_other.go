//go:build !linux

package sessiondir

// StartReaper does nothing on this system. Reapers are needed only on the compute nodes of batch
// schedulers.
func StartReaper(string, string, *Dir) (dismiss func(), err error) { return func() {}, nil }

func IgnoreSignals() {}
