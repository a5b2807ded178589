package sshconfig

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestWindowsPath(t *testing.T) {
	for path, want := range map[string]string{
		`C:\Users\me/.ssh/known_hosts`:        `C:\Users\me/.ssh/known_hosts`,
		`\\.\pipe\openssh-ssh-agent`:          `\\.\pipe\openssh-ssh-agent`,
		`\.\pipe\agent2`:                      `\\.\pipe\agent2`,
		`~/.ssh/id_rsa`:                       `~/.ssh/id_rsa`,
		`__PROGRAMDATA__\ssh/ssh_known_hosts`: `D:\Data\ssh/ssh_known_hosts`,
		`/etc/ssh/ssh_known_hosts`:            `D:\Data\ssh\ssh_known_hosts`,
		`/c/Users/me/.ssh/known_hosts`:        `C:\Users/me/.ssh/known_hosts`,
		`/cygdrive/e/keys`:                    `E:\keys`,
		`/dev/null`:                           `NUL`,
		`nul`:                                 `NUL`,
	} {
		if got := windowsPath(path, `D:\Data`); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

// Notepad may write a byte order mark, and PowerShell writes UTF-16.
func TestConfigurationFromWindows(t *testing.T) {
	const text = "Host lab\r\n  HostName lab.example.org\r\n  User me\r\n"
	wide := []byte("\xff\xfe")
	for _, c := range []byte(text) {
		wide = append(wide, c, 0)
	}

	for _, data := range [][]byte{[]byte(text), []byte("\uFEFF" + text), wide} {
		home := t.TempDir()
		os.Mkdir(filepath.Join(home, ".ssh"), 0o700)
		os.WriteFile(filepath.Join(home, ".ssh", "config"), data, 0o600)

		h, err := Resolver{Program: "none"}.Resolve(t.Context(), home, "lab", "", "")
		if err != nil || h.HostName != "lab.example.org" || h.User != "me" {
			t.Errorf("%q: got the host %q, the user %q and the error %v", data, h.HostName, h.User, err)
		}
		if got := Names(home); !slices.Equal(got, []string{"lab"}) {
			t.Errorf("%q: got the names %q, want lab", data, got)
		}
	}
}
