package staging

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestInferMode(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		content     string
		shown, want fs.FileMode
	}{
		{"#!/bin/sh\r\n", 0o666, 0o755},
		{"\uFEFF#!/bin/sh\n", 0o666, 0o755},
		{"\x7fELF\x02\x01", 0o444, 0o555},
		{"# comment\n#!/bin/sh\n", 0o666, 0o644},
		{"MZ", 0o666, 0o644},
		{"", 0o444, 0o444},
		{"", fs.ModeDir | 0o555, 0o755},
	} {
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, []byte(tt.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := inferMode(file, tt.shown); got != tt.want {
			t.Errorf("%q with the mode %v: got %v, want %v", tt.content, tt.shown, got, tt.want)
		}
	}
}
