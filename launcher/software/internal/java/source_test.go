//go:build unix

package java

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

func TestReleaseOfUsersJava(t *testing.T) {
	const prints = `echo 'openjdk version "1.8.0_412"' >&2`
	for _, c := range []struct {
		name, script, releaseFile string
		want                      int
	}{
		{"release file", prints, `JAVA_VERSION="17.0.15"`, 17},
		{"no release file", prints, "", 8},
		{"java fails", prints + "; exit 1", "", 0},
	} {
		home := t.TempDir()
		s := Source{Java: filepath.Join(home, "bin", "java")}
		if err := os.Mkdir(filepath.Dir(s.Java), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(s.Java, []byte("#!/bin/sh\n"+c.script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		if c.releaseFile != "" {
			if err := os.WriteFile(filepath.Join(home, "release"), []byte(c.releaseFile), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		if got := s.release(t.Context(), tool.Runner{}); got != c.want {
			t.Errorf("%s: release = %d, want %d", c.name, got, c.want)
		}
	}
}
