//go:build !linux

package load

// ReadSample samples the CPU time of this host. On this system it always reports false.
func ReadSample() (Sample, bool) { return Sample{}, false }

// Average returns the one-minute load average. On this system it always returns 0.
func Average() float64 { return 0 }

func ours(string, int) map[int]*struct{} { return nil }

// NewDemand returns a function that reports no load, because this system does not provide it.
func NewDemand() func() float64 { return func() float64 { return 0 } }
