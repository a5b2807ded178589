package usershell_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
)

// echoVariable makes the test program print its arguments, followed by the value of that variable.
const echoVariable = "USERSHELL_ECHO"

func TestMain(m *testing.M) {
	if value := os.Getenv(echoVariable); value != "" {
		json.NewEncoder(os.Stdout).Encode(append(os.Args[1:], value))
		return
	}
	os.Exit(m.Run())
}

var shells = map[string]usershell.Shell{"posix": usershell.POSIX, "powershell": usershell.PowerShell, "cmd": usershell.Cmd}

var arguments = []string{
	"plain", `data\a.fq`, `C:\My Files\`, "", "{}", "data/*.none", "lr=1e-3,1e-4", "@list", "me@host:/dir", "-Dkey.name=1",
	"it's", "it’s", `say "a & b"`, `a\"b`, "$HOME", "%PATH%", "a;b|c>d^e", "(x)", "`x`", "#1", "~", "é",
}

func TestDetect(t *testing.T) {
	tests := []struct {
		goos string
		env  map[string]string
		want usershell.Shell
	}{
		{"linux", nil, usershell.POSIX},
		{"darwin", map[string]string{"SHELL": "/bin/zsh", "PROMPT": "%~"}, usershell.POSIX},
		{"darwin", map[string]string{"SHELL": "/usr/local/bin/pwsh"}, usershell.PowerShell},
		{"windows", nil, usershell.PowerShell},
		{"windows", map[string]string{"PROMPT": "$P$G"}, usershell.Cmd},
		{"windows", map[string]string{"PROMPT": "$P$G", "SHELL": "powershell"}, usershell.PowerShell},
		{"windows", map[string]string{"SHELL": `C:\Windows\System32\CMD.EXE`}, usershell.Cmd},
		{"windows", map[string]string{"SHELL": `C:\Program Files\Git\usr\bin\bash.exe`}, usershell.POSIX},
		{"windows", map[string]string{"MSYSTEM": "MINGW64"}, usershell.POSIX},
	}
	for _, tt := range tests {
		if got := usershell.Detect(tt.goos, func(name string) string { return tt.env[name] }); got != tt.want {
			t.Errorf("Detect(%s, %v) = %v, want %v", tt.goos, tt.env, got, tt.want)
		}
	}
}

func TestCommands(t *testing.T) {
	for name, s := range shells {
		t.Run(name, func(t *testing.T) {
			lines := []string{
				s.Join(arguments...),
				s.SetEnv("NAME", "a b"),
				s.UnsetEnv("NAME"),
				s.WithEnv("NAME", "1", "program"),
				s.PrependPath(`C:\Users\A B\bin`),
				s.And("first", "second"),
				s.CopyDir("a b", "c"),
				s.PrintTime(),
				filepath.ToSlash(s.Activate("my env")),
				s.Requote(`for the site's MPI, add --set 'setup=module load NAME' --entrypoint '' to the workers' flags, or "a 'b' c"`),
			}
			golden.Check(t, "", strings.Join(lines, "\n"))
		})
	}
}

func TestQuotePath(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)

	for name, s := range shells {
		want := s.Quote(filepath.Join(home, "a b"))
		if s == usershell.POSIX {
			want = "~/'a b'"
		}
		if got := s.QuotePath("~/a b"); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestInstaller(t *testing.T) {
	installer := usershell.Installer{Unix: "curl example.org | sh", WindowsScript: "https://example.org/install.ps1"}
	golden.Check(t, "", installer.Command("darwin")+"\n"+installer.Command("windows"))
}

// Each shell that is installed passes the quoted arguments and a variable to a program unchanged.
func TestRealShells(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		program string
		flags   []string
		shell   usershell.Shell
		call    string // precedes a quoted program
	}{
		{"sh", []string{"-c"}, usershell.POSIX, ""},
		{"pwsh", []string{"-NoProfile", "-Command"}, usershell.PowerShell, "& "},
	}
	for _, tt := range tests {
		t.Run(tt.program, func(t *testing.T) {
			if _, err := exec.LookPath(tt.program); err != nil {
				t.Skip(err)
			}
			if tt.shell == usershell.POSIX && runtime.GOOS == "windows" {
				t.Skip("Git's sh converts arguments that look like paths")
			}

			const value = "it's $a b"
			line := tt.shell.WithEnv(echoVariable, value, fmt.Sprint(tt.call, tt.shell.Quote(self), " ", tt.shell.Join(arguments...)))
			out, err := exec.CommandContext(t.Context(), tt.program, append(tt.flags, line)...).Output()
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}

			var got []string
			if err := json.Unmarshal(out, &got); err != nil {
				t.Fatalf("%s printed %s: %v", line, out, err)
			}
			if want := append(slices.Clone(arguments), value); !slices.Equal(got, want) {
				t.Errorf("%s:\ngot  %q\nwant %q", line, got, want)
			}
		})
	}
}
