//go:build !linux

package disk

import (
	"io/fs"
	"os"
)

// A SmallReader reads no files here.
type SmallReader struct{}

// Close does nothing.
func (*SmallReader) Close() {}

// Read returns false: small files go the general way here.
func (*SmallReader) Read(path string, buf []byte, mtime int64) bool { return false }

// A SmallWriter makes no files here.
type SmallWriter struct{}

// NewSmallWriter returns nil.
func NewSmallWriter(*os.Root) *SmallWriter { return nil }

// Close does nothing.
func (*SmallWriter) Close() {}

// Write returns false.
func (*SmallWriter) Write(base string, data []byte, perm fs.FileMode, mtime int64) bool { return false }
