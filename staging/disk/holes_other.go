//go:build !linux

package disk

import "os"

// ReportsHoles returns false: files are read to find their holes here.
func ReportsHoles(*os.File) bool { return false }

// NextData takes everything for data.
func NextData(_ *os.File, off, _ int64) int64 { return off }
