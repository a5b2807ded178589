//go:build !linux

package disk

import "os"

// ReportsHoles returns false. On this system, holes are found by reading the file.
func ReportsHoles(*os.File) bool { return false }

// NextData returns off, which treats the whole file as data.
func NextData(_ *os.File, off, _ int64) int64 { return off }
