//go:build !linux

package clock

// StartTime returns "", because the start time of the process is unknown without proc(5).
func StartTime() string { return "" }
