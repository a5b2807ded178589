//go:build unix

package project

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

// Without an answer from git, the scan would leave out the committed files that match .gitignore.
func TestScanNeedsAnswerOfGit(t *testing.T) {
	bin := t.TempDir()
	dir := t.TempDir()
	err := errors.Join(
		gattest.WriteProgram(filepath.Join(bin, "git"), []byte("#!/bin/sh\nexec sleep 1000\n"), 0o700),
		os.Mkdir(filepath.Join(dir, ".git"), 0o700))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))

	p, err := New(Options{WorkDir: dir, ReadsDir: true})
	if err != nil {
		t.Fatal(err)
	}
	p.scanner.git.watch.Timeout = 50 * time.Millisecond
	if err := p.Scan(); !errors.Is(err, tool.ErrTimeout) {
		t.Errorf("Scan = %v, want ErrTimeout", err)
	}
}
