package programs

import (
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"sync"
)

// Build identifies the build of this program. It changes whenever a source file of the program changes, also if the
// version does not. That includes the pilot's sources, because the pilot is linked into this program too.
//
// Later releases compute the same value to verify a copy of this program, so the method must never change.
func Build() (string, error) { return ownBuild() }

var ownBuild = sync.OnceValues(func() (string, error) {
	f, err := openSelf()
	if err != nil {
		return "", err
	}
	defer f.Close()
	return buildOf(f)
})

// openSelf opens the file of this program. On Linux that works even after an upgrade has replaced it.
func openSelf() (*os.File, error) {
	if runtime.GOOS == "linux" {
		if f, err := os.Open("/proc/self/exe"); err == nil {
			return f, nil
		}
	}

	path, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return os.Open(path)
}

// hasBuild reports whether the file at path is a program of the given build.
func hasBuild(path, build string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	found, err := buildOf(f)
	return err == nil && found == build
}

func buildOf(f *os.File) (string, error) {
	sum := sha256.New()
	if note := goBuildID(f); note != nil {
		sum.Write(note)
	} else if _, err := io.Copy(sum, io.NewSectionReader(f, 0, math.MaxInt64)); err != nil {
		return "", fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return hex.EncodeToString(sum.Sum(nil)[:12]), nil
}

// goBuildID returns the build ID that the Go linker wrote into a program, or nil. The ID includes a digest
// of the content, and reading it is a hundred times faster than hashing the file.
func goBuildID(r io.ReaderAt) []byte {
	if e, err := elf.NewFile(r); err == nil {
		s := e.Section(".note.go.buildid")
		if s == nil {
			return nil
		}
		note, err := s.Data()
		if err != nil || len(note) < 40 || len(note) > 1024 {
			return nil
		}
		return note
	}

	// In executable formats other than ELF, the build ID is at the start of the text segment.
	head := make([]byte, 64<<10)
	n, err := r.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return nil
	}
	_, rest, ok := bytes.Cut(head[:n], []byte("Go build ID: \""))
	id, _, ok2 := bytes.Cut(rest, []byte("\""))
	if !ok || !ok2 || len(id) < 40 {
		return nil
	}
	return id
}
