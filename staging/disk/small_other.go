//go:build !linux

package disk

import (
	"io/fs"
	"os"
)

// A SmallReader reads no files on this system.
type SmallReader struct{}

// Close does nothing.
func (*SmallReader) Close() {}

// Read returns false, so that the caller uses package os.
func (*SmallReader) Read(path string, buf []byte, mtime int64) bool { return false }

// A smallWriter exists only on Linux.
type smallWriter struct{}

func newSmallWriter(*os.Root) *smallWriter { return nil }

func (*smallWriter) close() {}

func (*smallWriter) write(string, []byte, fs.FileMode, int64) bool { return false }

func (*smallWriter) link(string, string, *smallWriter, string, int64, fs.FileMode, int64) bool {
	return false
}
