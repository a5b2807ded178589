//go:build unix

package java

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/gattest"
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

		if got, err := s.release(t.Context(), tool.Runner{}); err != nil || got != c.want {
			t.Errorf("%s: release = %d, %v; want %d", c.name, got, err, c.want)
		}
	}
}

// A Java that does not answer is not a Java that fails, for which another would be sent.
func TestReleaseWithoutAnswer(t *testing.T) {
	s := Source{Java: filepath.Join(t.TempDir(), "java")}
	if err := gattest.WriteProgram(s.Java, []byte("#!/bin/sh\nexec sleep 1000\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	tools := tool.Runner{Watch: &tool.Watch{Timeout: 50 * time.Millisecond}}
	if got, err := s.release(t.Context(), tools); !errors.Is(err, tool.ErrTimeout) {
		t.Errorf("release = %d, %v; want ErrTimeout", got, err)
	}
}
