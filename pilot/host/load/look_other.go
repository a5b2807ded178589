//go:build !linux

package load

// Look samples the CPU time of this host. On this system it always reports false.
func Look() (Sample, bool) { return Sample{}, false }

// Load returns the one-minute load average. On this system it always returns 0.
func Load() float64 { return 0 }

func ours(string, int) map[int]*struct{} { return nil }
