//go:build !linux

package disk

import "os"

// TellsHoles returns false: files are read to find their holes here.
func TellsHoles(*os.File) bool { return false }

// NextData takes everything for data.
func NextData(_ *os.File, off, _ int64) int64 { return off }
