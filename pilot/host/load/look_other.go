//go:build !linux

package load

// Look takes a sample on this host. It reports false where the system does not tell.
func Look() (Sample, bool) { return Sample{}, false }

// Load returns the load of the last minute.
func Load() float64 { return 0 }

func ours(string, int) map[int]*struct{} { return nil }
