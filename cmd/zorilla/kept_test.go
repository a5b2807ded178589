package main

import (
	"bytes"
	"crypto/rand"
	"debug/elf"
	"errors"
	"os"
	"path/filepath"

	"github.com/rogpeppe/go-internal/testscript"
)

// cmdRebuild implements "rebuild FILE", which writes a copy of zorilla that has another build ID.
func cmdRebuild(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: rebuild FILE")
	}
	self, err := os.Executable()
	ts.Check(err)
	program, err := os.ReadFile(self)
	ts.Check(err)
	headers, err := elf.NewFile(bytes.NewReader(program))
	ts.Check(err)

	note := headers.Section(".note.go.buildid")
	copy(program[note.Offset+note.Size/2:], rand.Text()[:16])

	// A child that another test forks during the write would keep the file open, and nobody could execute it.
	file := ts.MkAbs(args[0])
	ts.Check(errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file+".data", program, 0o700)))
	ts.Check(errors.Join(ts.Exec("cp", file+".data", file), os.Remove(file+".data")))
}
